// A run of `martlet bench consume`: it fetches from all partitions, one fetch after the other, and counts the records by the
// headers of their batches.

import Basics
import Bytes
import Client
import Environment
import Reactor

struct ConsumeBench {
    private let session: Session
    private let topic: String
    private let countMax: Int
    private let bytesMax: Int

    init(_ arguments: Arguments) throws {
        topic = try arguments.required(0, "TOPIC")
        try arguments.requireAtMost(1)
        countMax = try arguments.int("-n", in: 1...Int.max) ?? .max
        bytesMax = try arguments.int("--fetch-max-bytes", in: 1...(1 << 30)) ?? 32 << 20
        session = try Session(arguments)
    }

    func run() throws -> Int32 {
        let name = topic
        let info: TopicInfo = try session.admin { admin, done in
            admin.client.topic(name, deadline: admin.deadline, completion: done)
        }
        let partitions = info.partitions.map { TopicPartition(name, $0.partition) }
        let specs = partitions.flatMap { [($0, OffsetSpec.start), ($0, OffsetSpec.end)] }
        let found: [FoundOffset] = try session.admin { $0.listOffsets(specs, readsCommitted: false, completion: $1) }
        if let error = found.lazy.compactMap(\.error).first { throw Failure(error) }
        var (positions, ends) = ([(partition: TopicPartition, offset: Offset)](), [TopicPartition: Offset]())
        for (index, partition) in partitions.enumerated() where found[index * 2].offset < found[index * 2 + 1].offset {
            positions.append((partition, found[index * 2].offset))
            ends[partition] = found[index * 2 + 1].offset
        }
        return try read(positions, until: ends)
    }

    private func read(_ starts: [(partition: TopicPartition, offset: Offset)], until ends: [TopicPartition: Offset]) throws -> Int32
    {
        let clock = SystemClock()
        let start = clock.now
        var (positions, records, bytes, times, shownAt) = (starts, 0, 0, LatencyCounts(), start)
        while !positions.isEmpty, records < countMax {
            let (wanted, limit, begin) = (positions, bytesMax, clock.now)
            let fetched: [FetchedRecords] = try session.admin { $0.fetchRecords(wanted, bytesMax: limit, completion: $1) }
            times.add(clock.now - begin)
            for part in fetched where part.next > part.from {
                records += part.recordCount
                bytes += part.batches.count
                // The partitions that got records come last in the next fetch, so that each has its turn.
                positions.removeAll { $0.partition == part.partition }
                if part.next < ends[part.partition] ?? .zero { positions.append((part.partition, part.next)) }
            }
            guard fetched.contains(where: { $0.next > $0.from }) else {
                throw Failure("the broker returns no records below the end of \(topic)")
            }
            if clock.now - shownAt >= .seconds(1) {
                shownAt = clock.now
                session.printDiagnostic(BenchCommand.rate(records, bytes, "read", in: shownAt - start))
            }
        }
        let rate = BenchCommand.rate(records, bytes, "read", in: clock.now - start)
        try TextTable.printText("\(rate), \(times.count) fetches: \(BenchCommand.percentiles(times)).\n")
        return 0
    }
}

// A run of `martlet bench consume`: it fetches from all partitions, one fetch after the other, and counts the records by the
// headers of their batches.

import Basics
import Bytes
import Client
import CommandKit
import Environment
import Reactor

struct ConsumeBench {
    private let session: Session
    private let topic: String
    private let countMax: Int
    private let bytesMax: Int

    init(_ arguments: Arguments) throws {
        topic = try arguments.only("TOPIC")
        countMax = try arguments.int("-n", in: 1...Int.max) ?? .max
        bytesMax = try arguments.int("--fetch-max-bytes", in: 1...(1 << 30)) ?? 32 << 20
        session = try Session(arguments)
    }

    func run() throws {
        let partitions = try session.admin { $0.topic(topic, completion: $1) }.topicPartitions
        let offsets = try Failure.wrapping { try session.offsetsByPartition(partitions.with([.start, .end])) }
        var (positions, ends) = ([(partition: TopicPartition, offset: Offset)](), [TopicPartition: Offset]())
        for partition in partitions {
            guard let start = offsets[partition]?[.start], let end = offsets[partition]?[.end], start < end else { continue }
            positions.append((partition, start))
            ends[partition] = end
        }
        try read(positions, until: ends)
    }

    private func read(_ starts: [(partition: TopicPartition, offset: Offset)], until ends: [TopicPartition: Offset]) throws {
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
    }
}

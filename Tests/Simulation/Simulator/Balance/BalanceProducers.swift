// The workload of `BalanceScenario`: ten threads that each produce a record, await the response and pause. Like Kafka
// clients, they learn of a new leader from an error and retry there immediately (KIP-951).

import Basics
import Broker
import Bytes
import ClusterImage
import Environment
import KafkaProtocol
import Log
import Partitions
import Records
import ReplicaManagement

final class BalanceProducers {
    private unowned let owner: BalanceScenario
    private var leaders: [Int32: NodeId] = [:]
    /// By thread and broker.
    private var peers: [[NodeId: Peer]] = Array(repeating: [:], count: 10)
    /// By partition: the number in the record at each acknowledged offset.
    private var acknowledged: [Int32: [Int64: Int]] = [:]
    private var sentCount = 0
    private var waitingCount = 0
    private var isStopped = false
    /// Nanoseconds from the first attempt to the acknowledgement.
    var latencies: [Int64] = []

    init(_ owner: BalanceScenario) { self.owner = owner }

    private var simulator: Simulator { owner.simulator }
    var percentile99: Int64 { latencies.isEmpty ? 0 : latencies.sorted()[latencies.count * 99 / 100] }

    /// Gives the partitions 30 to 120 kB each. Returns whether that is done.
    func fill() -> Bool {
        _ = simulator.eventually { owner.partitions.count == BalanceScenario.partitionCount }
        for index in 0..<BalanceScenario.partitionCount {
            for _ in 0..<simulator.number(in: 5...20) { send(to: index, padding: 6000, by: 0) {} }
            guard simulator.run(seconds: 60, until: { self.waitingCount == 0 }) else { return false }
        }
        return true
    }

    func begin() { for thread in peers.indices { think(thread) } }

    func stop() { isStopped = true }

    private func think(_ thread: Int) {
        simulator.after(simulator.delay(upTo: 300_000)) { [weak self] in
            guard let self, !isStopped else { return }
            // Some partitions are busier than others.
            let last = Int(BalanceScenario.partitionCount) - 1
            send(to: Int32(min(simulator.number(in: 0...last), simulator.number(in: 0...2 * last))), by: thread) {
                self.think(thread)
            }
        }
    }

    private func send(to index: Int32, padding: Int = 0, by thread: Int, completion: @escaping () -> Void) {
        sentCount += 1
        waitingCount += 1
        let number = sentCount
        let begun = simulator.now
        var builder = RecordBatchBuilder()
        builder.append(
            timestamp: VirtualClock(simulator: simulator).wallClock, key: ByteSlice("\(number)".utf8),
            value: ByteSlice([UInt8](repeating: 0, count: padding)), headers: [])
        attempt(builder.finishUncompressed().bytes.array, index: index, thread: thread) { [self] offset in
            acknowledged[index, default: [:]][offset] = number
            latencies.append(simulator.now - begun)
            waitingCount -= 1
            completion()
        }
    }

    private func attempt(_ batch: [UInt8], index: Int32, thread: Int, done: @escaping (Int64) -> Void) {
        let leader = leaders[index] ?? owner.partitions[index]?.leader ?? .none
        leaders[index] = leader
        let peer =
            peers[thread][leader]
            ?? Peer(
                "producer", simulator: simulator, internet: owner.internet,
                to: SocketAddress(host: "n\(leader)", port: 9092))
        peers[thread][leader] = peer
        let data = ProduceRequest.PartitionProduceData {
            $0.index = index
            $0.records = .bytes(ByteSlice(batch))
        }
        let request = ProduceRequest {
            ($0.acks, $0.timeoutMs, $0.topicData) = (
                -1, 2000,
                [
                    .init {
                        $0.name = BalanceScenario.topic
                        $0.partitionData = [data]
                    }
                ]
            )
        }
        peer.loop.enter(after: 0) { [self] in
            peer.whenConnected { _ in
                peer.call(request, version: 9) { [self] response in
                    let result = response?.responses.first?.partitionResponses.first
                    if let result, !result.errorCode.isError { return done(result.baseOffset) }
                    leaders[index] = owner.partitions[index]?.leader
                    simulator.after(leaders[index] == leader ? 100_000_000 : 0) {
                        self.attempt(batch, index: index, thread: thread, done: done)
                    }
                }
            }
        }
    }

    func checkReplicas() {
        guard simulator.run(seconds: 60, until: { self.waitingCount == 0 }) else {
            return owner.recordViolation("a record is never acknowledged")
        }
        for (index, partition) in owner.partitions.sorted(by: { $0.key < $1.key }) {
            for id in partition.replicas {
                let log = owner.machines[Int(id.rawValue) - 1].broker?.replicas.view.topic(BalanceScenario.topic)?
                    .replicas[index]?.log
                var found: [Int64: Int] = [:]
                for batch in (try? log?.batches(from: .zero, maxBytes: 16 << 20)) ?? [] {
                    guard var reader = try? RecordReader(batch, maxDecompressedBytes: .max),
                        let record = try? reader.next()
                    else {
                        continue
                    }
                    found[batch.header.baseOffset.rawValue] = Int(record.key?.string ?? "")
                }
                let lost = (acknowledged[index] ?? [:]).count { found[$0.key] != $0.value }
                if lost > 0 {
                    owner.recordViolation("broker \(id) lacks \(lost) acknowledged records of partition \(index)")
                }
            }
        }
    }
}

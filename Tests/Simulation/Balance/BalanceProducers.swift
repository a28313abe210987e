// The load in a `BalanceWorld`: an application whose ten threads each produce a record, wait for it, and think a while. As Kafka's clients do, it
// learns of a new leader by an error, and tries again there at once (KIP-951).

import Basics
import Broker
import Bytes
import ClusterImage
import Environment
import Log
import Records
import Replicas
import Replication
import WireProtocol

final class BalanceProducers {
    private unowned let owner: BalanceWorld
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

    init(_ owner: BalanceWorld) { self.owner = owner }

    private var world: World { owner.world }
    var percentile99: Int64 { latencies.isEmpty ? 0 : latencies.sorted()[latencies.count * 99 / 100] }

    /// Gives the partitions 30 to 120 kB each. Returns whether that is done.
    func fill() -> Bool {
        _ = world.repeated { owner.partitions.count == BalanceWorld.partitionCount }
        for index in 0..<BalanceWorld.partitionCount {
            for _ in 0..<world.number(in: 5...20) { send(to: index, padding: 6000, by: 0) {} }
            guard world.run(seconds: 60, until: { self.waitingCount == 0 }) else { return false }
        }
        return true
    }

    func begin() { for thread in peers.indices { think(thread) } }

    func stop() { isStopped = true }

    private func think(_ thread: Int) {
        world.after(world.delay(upTo: 300_000)) { [weak self] in
            guard let self, !isStopped else { return }
            // Some partitions are busier than others.
            let last = Int(BalanceWorld.partitionCount) - 1
            send(to: Int32(min(world.number(in: 0...last), world.number(in: 0...2 * last))), by: thread) { self.think(thread) }
        }
    }

    private func send(to index: Int32, padding: Int = 0, by thread: Int, then: @escaping () -> Void) {
        (sentCount, waitingCount) = (sentCount + 1, waitingCount + 1)
        let (number, begun) = (sentCount, world.now)
        var builder = RecordBatchBuilder()
        builder.append(
            timestamp: VirtualClock(world: world).wallClock, key: ByteSlice("\(number)".utf8),
            value: ByteSlice([UInt8](repeating: 0, count: padding)), headers: [])
        attempt(builder.finishPlain().bytes.array, index, thread) { [self] offset in
            acknowledged[index, default: [:]][offset] = number
            latencies.append(world.now - begun)
            waitingCount -= 1
            then()
        }
    }

    private func attempt(_ batch: [UInt8], _ index: Int32, _ thread: Int, _ done: @escaping (Int64) -> Void) {
        let leader = leaders[index] ?? owner.partitions[index]?.leader ?? .none
        leaders[index] = leader
        let peer =
            peers[thread][leader] ?? Peer("producer", world, owner.internet, to: SocketAddress(host: "n\(leader)", port: 9092))
        peers[thread][leader] = peer
        let data = ProduceRequest.PartitionProduceData { ($0.index, $0.records) = (index, .bytes(ByteSlice(batch))) }
        let request = ProduceRequest {
            ($0.acks, $0.timeoutMs, $0.topicData) = (
                -1, 2000, [.init { ($0.name, $0.partitionData) = (BalanceWorld.topic, [data]) }]
            )
        }
        peer.loop.enter(after: 0) { [self] in
            peer.whenConnected { _ in
                peer.call(request, version: 9) { [self] response in
                    let result = response?.responses.first?.partitionResponses.first
                    if let result, !result.errorCode.isError { return done(result.baseOffset) }
                    leaders[index] = owner.partitions[index]?.leader
                    world.after(leaders[index] == leader ? 100_000_000 : 0) { self.attempt(batch, index, thread, done) }
                }
            }
        }
    }

    func checkReplicas() {
        guard world.run(seconds: 60, until: { self.waitingCount == 0 }) else {
            return owner.violate("a record is never acknowledged")
        }
        for (index, partition) in owner.partitions.sorted(by: { $0.key < $1.key }) {
            for id in partition.replicas {
                let log = owner.machines[Int(id.rawValue) - 1].broker?.replicas.view.topic(BalanceWorld.topic)?.replicas[index]?.log
                var found: [Int64: Int] = [:]
                for batch in (try? log?.batches(from: .zero, countMax: 16 << 20)) ?? [] {
                    guard var reader = try? RecordReader(batch, expansionLimit: .max), let record = try? reader.next() else {
                        continue
                    }
                    found[batch.header.baseOffset.rawValue] = Int(record.key?.string ?? "")
                }
                let lost = (acknowledged[index] ?? [:]).count { found[$0.key] != $0.value }
                if lost > 0 { owner.violate("broker \(id) lacks \(lost) acknowledged records of partition \(index)") }
            }
        }
    }
}

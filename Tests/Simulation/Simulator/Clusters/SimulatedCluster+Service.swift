// Faults that last while the rest of the cluster is healthy, and the service that must continue beside them:
//
// - S1: If the metadata quorum works without a node, no admin operation makes it depend on that node.
// - S2: Partitions without a replica in a hung log directory accept writes.

import Basics
import ClusterImage

extension SimulatedCluster {
    /// Keeps `node` down while the operator goes on working.
    func endureOutage(of node: ClusterNode) {
        guard nodes.contains(where: { $0 !== node && $0.plan.isBroker }), recover() else { return }
        node.kill(power: false, loses: false, downFor: 3_600_000_000_000)
        defer { node.recoverNow() }
        // The other nodes need their timeouts to notice the outage.
        _ = step(seconds: 4) { false }
        guard canChangeMetadata(within: 5) else { return }
        for _ in 0..<25 {
            operate()
            _ = step(milliseconds: 250) { false }
        }
        if !canChangeMetadata(within: 20) {
            oracle.recordViolation("S1 the quorum worked without \(node.plan.name), until the admin operations")
        }
    }

    private func canChangeMetadata(within seconds: Int) -> Bool {
        let client = ClusterOperator("o4", simulator, internet, oracle, plan.bootstrap)
        defer { client.lifetime.isAlive = false }
        let key = "max.message.bytes"
        let value = "\(1_000_000 + simulator.now / 1_000_000)"
        client.begin(.configure(ClusterGroup.topic, key: key, value: value))
        return step(seconds: seconds) { newest?.configuration(.topic, name: ClusterGroup.topic)[key] == value }
    }

    /// Hangs a log directory that does not hold the metadata, and writes to the partitions elsewhere.
    func endureHang(of node: ClusterNode) {
        let directory = random.pick(Array(node.plan.directories.dropFirst()))
        guard recover() else { return }
        hang(directory, of: node, blocksWrites: false, duration: 16_000_000_000)
        _ = step(seconds: 5) { false }
        let healthy = administrator.partitions.filter { !node.directories(of: $0).contains(directory) }
        let producer = ClusterProducer("q\(simulator.now)", simulator, internet, oracle, plan.bootstrap)
        producer.source = RecordSource(simulator, random: random)
        producer.start { healthy.filter { !producer.recent.contains($0) } }
        defer { producer.isEnding = true }
        guard !step(seconds: 10, until: { producer.recent.isSuperset(of: healthy) }) else { return }
        if newest?.brokers[NodeId(node.plan.id)]?.isFenced == true { return oracle.exempt(.hungMetadata) }
        let stuck = healthy.filter { !producer.recent.contains($0) }
        oracle.recordViolation("S2 \(stuck) accept no writes while \(directory) of \(node.plan.name) hangs")
    }
}

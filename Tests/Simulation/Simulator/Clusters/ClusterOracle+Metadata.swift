// Checks that the nodes' metadata is consistent:
//
// - I3: A partition epoch has one state, and a leader epoch one leader. A quorum epoch has one leader and one vote per
//   voter.
// - I4: A running node's committed metadata never shrinks.
// - I7: The ISR and the eligible leader replicas (ELR) are disjoint, the ELR is empty while the ISR meets its minimum,
//   and no fenced broker is in the ISR.

import Basics
import ClusterImage

/// The metadata observed so far in a run.
struct ExpectedMetadata {
    struct Version: Hashable {
        var topic: Uuid
        var partition: Int32
        var epoch: Int32
    }

    var leaders: [Version: NodeId] = [:]
    var states: [Version: PartitionImage] = [:]
    var quorumLeaders: [Int: Int] = [:]
    var votes: [String: String] = [:]
    /// Each node's start count and metadata end offset.
    var ends: [String: (lives: Int, end: Offset)] = [:]
    /// The last content of each node's `quorum-state`.
    var quorumStates: [String: [UInt8]] = [:]
}

extension ClusterOracle {
    /// Checks a node's committed metadata image.
    func inspect(at image: ClusterImage, of node: String, startCount: Int) {
        if let known = metadata.ends[node], known.lives == startCount {
            if known.end == image.endOffset { return }
            if known.end > image.endOffset {
                recordViolation("I4 \(node): the metadata went back from \(known.end) to \(image.endOffset)")
            }
        }
        metadata.ends[node] = (startCount, image.endOffset)
        for (_, topic) in image.topics.sorted(by: { $0.value.name < $1.value.name }) {
            for (index, partition) in topic.sortedPartitions {
                inspect(topic, index: index, partition: partition, image: image, node: node)
            }
        }
    }

    private func inspect(
        _ topic: TopicImage, index: Int32, partition: PartitionImage, image: ClusterImage, node: String
    ) {
        // A sole replica stays in the ISR even while others are being added, since none can have more data.
        let wasAlone =
            partition.replicas.count - partition.adding.count <= 1
            || (mayLackEligibleLeaders && partition.inSync.count == 1)
        for member in partition.inSync where image.brokers[member]?.isFenced == true && !wasAlone {
            recordViolation("I7 \(node): \(topic.name)-\(index) has the fenced broker \(member) in sync")
        }
        let version = ExpectedMetadata.Version(topic: topic.id, partition: index, epoch: partition.partitionEpoch)
        if let known = metadata.states[version] {
            if known != partition {
                recordViolation("I3 \(node): \(topic.name)-\(index) was \(known) and is \(partition)")
            }
            return
        }
        metadata.states[version] = partition
        checkLeader(topic, index: index, epoch: partition.leaderEpoch, leader: partition.leader, by: node)
        let place = "\(topic.name)-\(index)"
        simulator.addTrace(
            "\(place) leader \(partition.leader) epoch \(partition.leaderEpoch) in sync \(partition.inSync.map(\.rawValue))"
                + " eligible \(partition.eligibleLeaders.map(\.rawValue)) last \(partition.lastKnownEligible.map(\.rawValue))"
        )
        if !Set(partition.inSync).isDisjoint(with: partition.eligibleLeaders) {
            recordViolation("I7 \(node): \(place) has a replica in sync and eligible")
        }
        if partition.inSync.count >= minimum(of: topic, partition: partition, image: image),
            !partition.eligibleLeaders.isEmpty
        {
            recordViolation("I7 \(node): \(place) has enough in sync, and eligible leaders")
        }
    }

    /// The effective `min.insync.replicas`. The operator never sets it below the nodes' startup value.
    private func minimum(of topic: TopicImage, partition: PartitionImage, image: ClusterImage) -> Int {
        let value = image.configuration(.topic, name: topic.name)["min.insync.replicas"].flatMap { Int($0) }
        return min(value ?? minInSync, partition.replicas.count)
    }

    private func checkLeader(_ topic: TopicImage, index: Int32, epoch: LeaderEpoch, leader: NodeId, by node: String) {
        let version = ExpectedMetadata.Version(topic: topic.id, partition: index, epoch: epoch.rawValue)
        if let known = metadata.leaders.updateValue(leader, forKey: version), known != leader {
            recordViolation("I3 \(node): \(topic.name)-\(index) has leaders \(known) and \(leader) in epoch \(epoch)")
        }
    }

    /// Checks the content of a controller's `quorum-state` file.
    func inspect(quorum bytes: [UInt8], of node: String) {
        guard metadata.quorumStates[node] != bytes else { return }
        metadata.quorumStates[node] = bytes
        let text = String(decoding: bytes, as: UTF8.self)
        guard let epoch = ClusterOracle.number("leaderEpoch", text: text) else { return }
        if let leader = ClusterOracle.number("leaderId", text: text), leader >= 0 {
            if let known = metadata.quorumLeaders.updateValue(leader, forKey: epoch), known != leader {
                recordViolation("I3 \(node): the quorum has leaders \(known) and \(leader) in epoch \(epoch)")
            }
        }
        // A voter with a new disk has a new directory ID, and so is a different voter.
        if let vote = ClusterOracle.number("votedId", text: text), vote >= 0 {
            if let known = metadata.votes.updateValue("\(vote)", forKey: "\(node) \(epoch)"), known != "\(vote)" {
                recordViolation("I3 \(node) voted for \(known) and \(vote) in epoch \(epoch)")
            }
        }
    }

    /// Discards a node's votes after its disk, and thus its directory ID, was replaced.
    func forgetVotes(of node: String) {
        metadata.votes = metadata.votes.filter { !$0.key.hasPrefix("\(node) ") }
        metadata.quorumStates[node] = nil
    }

    private static func number(_ key: String, text: String) -> Int? {
        guard let found = text.firstRange(of: "\"\(key)\":") else { return nil }
        return Int(text[found.upperBound...].prefix { $0 == "-" || $0.isNumber })
    }
}

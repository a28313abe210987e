// Checks that admin operations leave the replica assignments as the operator expects:
//
// - A1: Repeating a reassignment changes nothing, so that canceling it still restores the original replicas.
// - A2: A new partition has its topic's replication factor, also during a reassignment.
// - A3: The replicas that a reassignment adds or removes, and those in sync, are replicas of the partition.

import Basics
import ClusterImage

final class AssignmentOracle {
    private let oracle: ClusterOracle
    private var previous: ClusterImage?

    init(_ oracle: ClusterOracle) { self.oracle = oracle }

    /// `image` is the newest committed metadata.
    func inspect(_ image: ClusterImage) {
        guard image.endOffset != previous?.endOffset else { return }
        for topic in image.topics.values.sorted(by: { $0.name < $1.name }) {
            for (index, state) in topic.sortedPartitions {
                guard let problem = problem(with: state, at: index, of: topic) else { continue }
                oracle.recordViolation("\(problem) [\(topic.name)-\(index)]")
            }
        }
        previous = image
    }

    private func problem(with state: PartitionImage, at index: Int32, of topic: TopicImage) -> String? {
        if let stray = (state.adding + state.removing + state.inSync).first(where: { !state.replicas.contains($0) }) {
            return "A3 names \(stray), but has the replicas \(state.replicas)"
        }
        guard let oldTopic = previous?.topics[topic.id] else { return nil }
        guard let old = oldTopic.partitions[index] else {
            let factors = [oldTopic, topic].compactMap { $0.partitions[0]?.target.count }
            return factors.contains(state.target.count) ? nil : "A2 is created with the replicas \(state.replicas)"
        }
        let isRepeated = state.partitionEpoch == old.partitionEpoch + 1 && state.replicas == old.replicas
        guard isRepeated, state.removing == old.removing, !old.removing.isEmpty, state.adding != old.adding else {
            return nil
        }
        return "A1 added \(old.adding), and now adds \(state.adding)"
    }
}

extension PartitionImage {
    /// The replicas once the reassignment, if any, is complete.
    fileprivate var target: [NodeId] { replicas.filter { !removing.contains($0) } }
}

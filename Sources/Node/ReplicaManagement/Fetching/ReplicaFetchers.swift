// The fetchers of one loop. They follow the view of the cluster: each replica that has a leader on another broker gets
// a fetcher.
//
// Replicas with the same leader share its fetchers (`num.replica.fetchers`), and each fetcher belongs to one loop.
// Copies of the balance have fetchers of their own, so that no record that a producer waits for is sent behind them.
// Owner: the loop.

import Basics
import ClusterImage
import Configuration
import Controller
package import Environment
import MetadataService
import Partitions

package final class ReplicaFetchers {
    /// Identifies a fetcher by its leader and its number among the fetchers for that leader.
    private struct Key: Hashable {
        var leader: NodeId
        var number: Int
        var isForBalance: Bool

        /// Sorts fetchers in the same order in every process.
        var rank: (NodeId, Int, Int) { (leader, number, isForBalance ? 1 : 0) }
    }

    /// A replica that follows, with its fetcher.
    private struct FollowedReplica {
        var key: Key
        var replica: Partition
        var epoch: LeaderEpoch
        var isThrottled: Bool
    }

    private let loop: any EventLoop
    private let service: ReplicaService
    private let perLeader: Int
    private var fetchers: [Key: ReplicaFetcher] = [:]
    /// The fetcher of each followed replica, by topic.
    private var assigned: [Uuid: [Int32: Key]] = [:]

    package init(loop: any EventLoop, service: ReplicaService) {
        self.loop = loop
        self.service = service
        perLeader = max(1, service.node.configuration[BrokerKeys.numReplicaFetchers])
    }

    /// Applies the changes of a newer view.
    package func updateView(_ view: ClusterView) {
        for id in view.changed.sorted() {
            let wanted = view.byId[id].map { followed($0, image: view.image) } ?? [:]
            let previous = assigned[id] ?? [:]
            guard !wanted.isEmpty || !previous.isEmpty else { continue }
            for (index, key) in previous.sorted(by: { $0.key < $1.key }) where wanted[index]?.key != key {
                fetchers[key]?.remove(TopicIdPartition(id, partition: index))
                if key.isForBalance, fetchers[key]?.followed.isEmpty ?? false {
                    fetchers.removeValue(forKey: key)?.close()
                }
            }
            for (index, entry) in wanted.sorted(by: { $0.key < $1.key }) {
                fetcher(entry.key).follow(
                    TopicIdPartition(id, partition: index), replica: entry.replica, epoch: entry.epoch,
                    isThrottled: entry.isThrottled)
            }
            assigned[id] = wanted.isEmpty ? nil : wanted.mapValues(\.key)
        }
    }

    private func followed(_ topic: TopicView, image: ClusterImage) -> [Int32: FollowedReplica] {
        var found: [Int32: FollowedReplica] = [:]
        for (index, replica) in topic.replicas {
            guard let partition = topic.image.partitions[index], partition.leader != .none,
                partition.leader != service.node.nodeId
            else { continue }
            let isCopy =
                !partition.adding.isEmpty
                && image.balanceTarget(of: TopicIdPartition(topic.id, partition: index)) == service.node.nodeId
            let key = Key(leader: partition.leader, number: Int(index) % perLeader, isForBalance: isCopy)
            guard (Int(key.leader.rawValue) + key.number) % service.node.environment.loops.count == loop.index else {
                continue
            }
            found[index] = FollowedReplica(
                key: key, replica: replica, epoch: partition.leaderEpoch,
                isThrottled: topic.isThrottledFollower(index, on: service.node.nodeId))
        }
        return found
    }

    private func fetcher(_ key: Key) -> ReplicaFetcher {
        if let known = fetchers[key] { return known }
        precondition(key.leader != .none && key.leader != service.node.nodeId, "a replica fetches from another broker")
        let fetcher = ReplicaFetcher(from: key.leader, loop: loop, service: service, isForBalance: key.isForBalance)
        fetchers[key] = fetcher
        return fetcher
    }

    package func close() {
        let inOrder = fetchers.sorted { $0.key.rank < $1.key.rank }
        for entry in inOrder { entry.value.close() }
        fetchers = [:]
        assigned = [:]
    }
}

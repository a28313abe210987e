// The unlock requests that this node has received, and the coordinator has not answered yet. Clients do not wait for
// the response. If their next lock request overtook the unlock, they would trust a lock that then goes to another.

import Basics
import KafkaProtocol
import Synchronization

/// Thread-safe, because a client reconnects after a timeout.
final class PendingUnlocks: Sendable {
    private struct Key: Hashable {
        let clientId: String
        let lock: QueueLocks.Key
    }

    private let counts = Mutex<[Key: Int]>([:])

    func add(_ request: RocketMqLock) { changeCounts(of: request, by: 1) }

    func remove(_ request: RocketMqLock) { changeCounts(of: request, by: -1) }

    /// Whether the request's client is unlocking any of its queues.
    func overlaps(_ request: RocketMqLock) -> Bool {
        let keys = keys(of: request)
        return counts.withLock { counts in keys.contains { counts[$0] != nil } }
    }

    private func changeCounts(of request: RocketMqLock, by change: Int) {
        let keys = keys(of: request)
        counts.withLock { counts in
            for key in keys {
                let count = counts[key, default: 0] + change
                counts[key] = count == 0 ? nil : count
            }
        }
    }

    private func keys(of request: RocketMqLock) -> [Key] {
        request.queues.map {
            let lock = QueueLocks.Key(group: request.groupId, queue: TopicPartition($0.topic, $0.partition))
            return Key(clientId: request.clientId, lock: lock)
        }
    }
}

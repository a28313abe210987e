// Notices that a leader has hung. Its connection stays open, so the in-flight batches would otherwise wait for the
// request timeout, long after the cluster has elected another leader.

import Basics
import Environment
import KafkaConnection

extension Producer {
    /// How long a partition waits for a response before it checks its leader, and the time between checks.
    static let leaderCheckInterval = Duration.seconds(1)

    func checkSilentLeaders(now: Instant, wakeAt: inout Instant) {
        for queue in active where queue.inFlight > 0 {
            if queue.leaderCheckAt <= now {
                queue.leaderCheckAt = now + Producer.leaderCheckInterval
                checkLeader(of: queue)
            }
            wakeAt = min(wakeAt, queue.leaderCheckAt)
        }
    }

    private func checkLeader(of queue: PartitionQueue) {
        guard let destination = queue.destination else { return }
        let brokers = client.metadata.brokers
        let hasLeader = client.metadata.leader(of: queue.partition).flatMap(client.metadata.broker) != nil
        // Closing the connection retries all its requests, which can duplicate records without idempotence. A former
        // leader that is not fenced responds soon, so its connection stays open.
        if hasLeader, !brokers.contains(where: { $0.address == destination }) {
            if case .channel(let channel) = client.channels.availability(to: destination) { channel.close() }
        } else if brokers.contains(where: { inFlight[$0.id, default: 0] == 0 }) {
            // Behind a slow Produce request, the Metadata request would time out and close a working connection.
            refreshTopic(of: queue)
        }
    }
}

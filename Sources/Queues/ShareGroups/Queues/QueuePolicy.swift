// The rules from a queue's AMQP arguments and policies that also apply to its Kafka clients. The AMQP front end resolves
// them, and they take precedence over the settings of the queue's own share group. Other groups that read the topic are
// not affected.

package import Basics
import DataPath
package import Partitions
package import Records
import ReplicaManagement

package struct QueuePolicy: Sendable {
    /// `Int.max` is unlimited. Nil leaves the limit to the group.
    package var maxDeliveries: Int?
    /// If true, discarded records wait in the `archiving` state until the front end takes them (`acquireDiscarded`).
    package var hasDeadLetterExchange = false
    /// Produce requests beyond these limits are rejected. The front end enforces drop-head limits itself.
    package var publishLimits: PublishLimits?
    /// The queue's part of `lifetime`. When it changes, the records' expiry times are read again.
    let queueTtl: Int?
    /// The time from a record's timestamp until it expires, in milliseconds.
    let lifetime: @Sendable (Record) -> Int64?

    package init(queueTtl: Int?, lifetime: @escaping @Sendable (Record) -> Int64?) {
        self.queueTtl = queueTtl
        self.lifetime = lifetime
    }
}

extension LocalShareGroups {
    package func setPolicy(_ policy: QueuePolicy?, ofQueue topicId: Uuid) {
        guard exchange(&queuePolicies[topicId], with: policy) != nil || policy != nil,
            let topic = context.view.topic(topicId)
        else { return }
        topic.replicas[0]?.setPublishLimits(policy?.publishLimits)
        groups[topic.name]?.updateView(topic: topicId)
    }
}

extension SharePartitionLeader {
    /// The group's settings, overridden by the queue's policy.
    var windowSettings: ShareSettings {
        var settings = group.settings.window
        if let limit = policy?.maxDeliveries { settings.deliveryCountLimit = Int16(clamping: limit) }
        if policy?.hasDeadLetterExchange ?? false { settings.hasDeadLetters = true }
        return settings
    }
}

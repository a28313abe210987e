// The admin operations of the cluster scenario, and their completion conditions.

import Basics
import ClientCore
import KafkaProtocol

enum ClusterOperation: CustomStringConvertible {
    case create(NewTopic)
    case delete(String)
    case addPartitions(String, Int32)
    case move(TopicPartition, [NodeId]?)
    /// To another log folder of the same broker.
    case relocate(TopicPartition, NodeId, directory: String)
    case elect
    case configure(String, key: String, value: String?, completion: (() -> Void)? = nil)
    /// Throttles a topic's out-of-sync replicas, in bytes per second. Nil removes the throttle.
    case throttle(String, Int?)
    /// Deletes the records before an offset, or all committed records if it is nil.
    case deleteRecords(TopicPartition, before: Int64?)
    case unregister(NodeId, completion: () -> Void)
    case removeVoter(NodeId)
    case setFeature(String, level: Int16, isDowngrade: Bool)

    var description: String {
        switch self {
        case .create(let topic): "create \(topic.name)"
        case .delete(let topic): "delete \(topic)"
        case .addPartitions(let topic, let count): "widen \(topic) to \(count)"
        case .move(let partition, let replicas): "move \(partition) to \(replicas.map { "\($0)" } ?? "where it was")"
        case .relocate(let partition, let id, let directory): "move \(partition) of n\(id) to \(directory)"
        case .elect: "elect the preferred leaders"
        case .configure(let topic, let key, let value, _): "set \(key) of \(topic) to \(value ?? "its default")"
        case .throttle(let topic, let rate): "throttle \(topic) to \(rate.map { "\($0)" } ?? "nothing")"
        case .deleteRecords(let partition, let offset): "delete records of \(partition) before \(offset ?? -1)"
        case .unregister(let id, _): "unregister n\(id)"
        case .removeVoter(let id): "remove the voter n\(id)"
        case .setFeature(let name, let level, _): "set \(name) to \(level)"
        }
    }

    /// Whether the operation is retried until it succeeds, because later checks rely on it.
    var mustSucceed: Bool {
        switch self {
        case .create, .delete, .addPartitions, .throttle(_, nil): true
        default: false
        }
    }

    /// Whether the operation took effect. Some errors mean that an earlier attempt succeeded but its response was lost.
    func isDone(_ error: ClientError?) -> Bool {
        switch (self, error) {
        case (_, nil), (.create, .refused(.topicAlreadyExists, _)), (.delete, .refused(.unknownTopicOrPartition, _)),
            (.addPartitions, .refused(.invalidPartitions, _)), (.throttle, .refused(.unknownTopicOrPartition, _)):
            true
        default: false
        }
    }
}

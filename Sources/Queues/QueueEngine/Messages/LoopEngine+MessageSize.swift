// The cluster's AMQP message size limit. Any broker may have to store or deliver any message, so a limit above the
// default applies only as far as every registered broker has announced it. Older releases and Apache Kafka brokers
// announce nothing.

import Basics
import ClusterImage
import Configuration
import DataPath
import Environment
import MetadataService
import ReplicaManagement

extension LoopEngine {
    /// Computes `maxMessageBytes` from the current metadata.
    func resolveMaxMessageBytes() -> Int {
        context.view.image.brokers.values.reduce(node.configuration[BrokerKeys.amqpMessageMaxBytes]) {
            min($0, $1.supportedMessageBytes)
        }
    }

    /// Logs which brokers need a higher limit for a body of `size` bytes, and returns the publisher's error.
    func refuseMessage(ofSize size: UInt64) -> QueueError {
        let setting = BrokerKeys.amqpMessageMaxBytes
        let brokers = context.view.image.brokers.filter { id, broker in
            (id == nodeId ? node.configuration[setting] : broker.supportedMessageBytes) < size
        }
        logger.warning(
            "connection", message: "refused an AMQP message that exceeds \(setting.name) on the listed brokers",
            fields: [
                ("bytes", "\(size)"), ("limit", "\(maxMessageBytes)"),
                ("brokers", brokers.keys.sorted().map(\.description).joined(separator: ",")),
            ], atMostEvery: .seconds(60))
        return QueueError(
            .preconditionFailed,
            explanation: "message size \(size) is larger than configured max size \(maxMessageBytes)")
    }
}

extension BrokerImage {
    fileprivate var supportedMessageBytes: Int {
        max(MessageSizeLimits.defaultBodyBytes, Int(features[BrokerImage.messageSizeFeature]?.upperBound ?? 0) << 20)
    }
}

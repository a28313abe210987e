// Controller validation for tiered storage.
//
// Invariant: the remote objects under an ID belong to at most one topic. When a topic releases them, the same batch
// records that in a cluster setting, and a restore can claim them only before their purge starts. Objects that a topic
// owns are therefore never purged.

import Basics
import ClusterImage
import Configuration
import KafkaProtocol

extension Controller {
    private typealias Tiering = TieringConfiguration

    /// Validates the tiered storage settings in the topic's new configuration `after`. `before` is empty for a new
    /// topic.
    func checkTiering(_ name: String, after: [String: String], before: [String: String]) throws(ApiError) {
        let layers = layers(topic: after)
        guard let tiering = Tiering(after, layers: layers) else {
            guard Tiering.isEnabled(before), !(after[Tiering.deleteOnDisableKey].map(isTrue) ?? false) else { return }
            throw ApiError(
                .invalidConfig,
                message: """
                    Disabling \(Tiering.enableKey) deletes the topic's records from tiered storage. Set \
                    \(Tiering.deleteOnDisableKey)=true to confirm, or set remote.log.copy.disable=true to stop \
                    uploading and keep them.
                    """
            )
        }
        if !Tiering.isEnabled(before) { try checkCanEnableTiering(name) }
        guard !layers[TopicKeys.cleanupPolicy].contains("compact") else {
            throw ApiError(
                .invalidConfig,
                message:
                    "A compacted topic cannot have \(Tiering.enableKey)=true: objects in tiered storage are immutable.")
        }
        guard QueueConfiguration(after).maxBytes == nil else {
            throw ApiError(
                .invalidConfig,
                message: """
                    martlet.queue.max.bytes measures only local data and cannot be combined with \
                    \(Tiering.enableKey).
                    """)
        }
        for (key, local) in [
            ("retention.ms", Int(tiering.localRetentionMilliseconds)), ("retention.bytes", tiering.localRetentionBytes),
        ] {
            let total = max(-1, layers[key].flatMap(parseInteger) ?? -1)
            if total >= 0, local < 0 || local > total {
                throw ApiError(
                    .invalidConfig,
                    message: "local.\(key) is \(local); it must be -2, or between 0 and \(key) (\(total))."
                )
            }
            guard tiering.isUploadEnabled || local == total else {
                throw ApiError(
                    .invalidConfig,
                    message: """
                        With remote.log.copy.disable=true, new records are stored only on local disk. Also set \
                        local.\(key)=-2.
                        """
                )
            }
        }
    }

    private func checkCanEnableTiering(_ name: String) throws(ApiError) {
        guard node[BrokerKeys.remoteLogStorageSystemEnable] else {
            throw ApiError(
                .invalidConfig,
                message:
                    """
                    \(Tiering.enableKey) requires a bucket and \(NodeConfiguration.tieringKey)=true on all nodes, \
                    including controllers.
                    """
            )
        }
        guard !TopicName.isInternal(name) else {
            throw ApiError(.invalidConfig, message: "\(name) is an internal topic and cannot use tiered storage.")
        }
        if let blockers = blockedFeatures[.objectStorage] {
            throw ApiError(
                .invalidConfig,
                message:
                    """
                    \(Tiering.enableKey) cannot be set until \(blockers.enablingCondition): some nodes would \
                    ignore it.
                    """
            )
        }
    }

    /// Returns the records that let a restored topic claim the remote objects named in its configuration.
    func restoreRecords(_ configuration: [String: String]) throws(ApiError) -> [VersionedRecord] {
        guard configuration[Tiering.idKey] != nil || configuration[Tiering.epochKey] != nil else { return [] }
        guard let id = configuration[Tiering.idKey].flatMap({ Uuid($0) }), Tiering.isEnabled(configuration),
            Tiering.firstEpoch(configuration) > 0
        else {
            throw ApiError(
                .invalidConfig,
                message: "\(Tiering.idKey) and \(Tiering.epochKey) are reserved for martlet topic restore.")
        }
        try checkObjectIdIsUnused(id)
        let key = Tiering.removalPrefix + "\(id)"
        guard let removal = image.configuration(.broker, name: "")[key] else { return [] }
        guard removal != Tiering.Removal.purging.rawValue else {
            throw ApiError(
                .invalidConfig, message: "The objects of \(id) are being deleted and can no longer be restored.")
        }
        return [Controller.configRecord(.broker, name: "", key: key, value: nil)]
    }

    private func checkObjectIdIsUnused(_ id: Uuid) throws(ApiError) {
        let owner = image.topics.values.first {
            Tiering.id(image.configuration(.topic, name: $0.name), topicId: $0.id) == id
        }
        if let owner {
            throw ApiError(.invalidConfig, message: "The objects of \(id) belong to the topic \(owner.name).")
        }
    }

    /// Validates a cluster setting that marks an ID's remote objects for removal.
    func checkObjectRemovalSetting(_ key: String, value: String, of broker: String) throws(ApiError) {
        guard broker.isEmpty, let id = Uuid(String(key.dropFirst(Tiering.removalPrefix.count))),
            Tiering.Removal(rawValue: value) != nil
        else {
            throw ApiError(
                .invalidConfig,
                message: "Expected \(Tiering.removalPrefix)ID=kept or purging, as a cluster-wide setting.")
        }
        try checkObjectIdIsUnused(id)
        guard image.configuration(.broker, name: "")[key] != Tiering.Removal.purging.rawValue else {
            throw ApiError(.invalidConfig, message: "The objects of \(id) are already being deleted.")
        }
    }

    /// Validates a cluster setting that marks an object storage writer ID as trusted.
    func checkTrustedWriterSetting(_ key: String, value: String, of broker: String) throws(ApiError) {
        let id = key.dropFirst(Tiering.writerPrefix.count)
        guard broker.isEmpty, id.count == 8, id.allSatisfy(\.isHexDigit), value == Tiering.trustedWriter else {
            throw ApiError(
                .invalidConfig,
                message:
                    """
                    Expected \(Tiering.writerPrefix)ID=\(Tiering.trustedWriter) as a cluster-wide setting, where \
                    ID is 8 hex digits.
                    """
            )
        }
    }

    /// Validates and completes a tiering change. A topic that disables tiering gets a new object ID, because the old
    /// objects may still be being purged when it is enabled again.
    func changeTiering(_ name: String, after: inout [String: String], before: [String: String]) throws(ApiError)
        -> [VersionedRecord]
    {
        if let key = [Tiering.idKey, Tiering.epochKey].first(where: { after[$0] != before[$0] }) {
            throw ApiError(.invalidConfig, message: "\(key) cannot be changed: it is managed by the brokers.")
        }
        try checkTiering(name, after: after, before: before)
        guard let topicId = image.topicIds[name], !Tiering.isEnabled(after),
            let id = Tiering.id(before, topicId: topicId)
        else { return [] }
        var random = SeededRandom(seed: id.high ^ id.low &+ UInt64(bitPattern: image.endOffset.rawValue))
        after[Tiering.idKey] = "\(Uuid.random(using: &random))"
        return [Controller.removal(of: id, removal: .purging)]
    }

    /// Returns the records that release a deleted topic's remote objects.
    func objectRemovalRecords(ofDeleted topic: TopicImage) -> [VersionedRecord] {
        Tiering.id(image.configuration(.topic, name: topic.name), topicId: topic.id).map {
            [Controller.removal(of: $0, removal: .kept)]
        } ?? []
    }

    private static func removal(of id: Uuid, removal: Tiering.Removal) -> VersionedRecord {
        configRecord(.broker, name: "", key: Tiering.removalPrefix + "\(id)", value: removal.rawValue)
    }
}

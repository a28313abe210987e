// The rules for topics whose records are copied to the bucket.
//
// Invariant: the objects of an id belong to one topic at most. When a topic gives them up, the same batch records that in a key of the
// cluster; a restore takes them only before their purge has begun. So nothing purges what a topic has.

import Basics
import ClusterImage
import Configuration
import WireProtocol

extension Controller {
    private typealias Tiering = TieringConfiguration

    /// Checks the configuration `after` of the topic `name`. `before` is empty for a new one.
    func checkTiering(_ name: String, _ after: [String: String], before: [String: String]) throws(ApiError) {
        let layers = layers(topic: after)
        guard let tiering = Tiering(after, layers) else {
            guard Tiering.isEnabled(before), !(after[Tiering.deleteOnDisableKey].map(isTrue) ?? false) else { return }
            throw ApiError(
                .invalidConfig,
                "Without \(Tiering.enableKey) the records in the bucket are deleted. Confirm that with "
                    + "\(Tiering.deleteOnDisableKey)=true, or keep them and only stop the uploads with remote.log.copy.disable=true."
            )
        }
        if !Tiering.isEnabled(before) { try checkEnabling(name) }
        guard !splitList(layers["cleanup.policy"] ?? "").contains("compact") else {
            throw ApiError(.invalidConfig, "A compacted topic cannot have \(Tiering.enableKey)=true: objects are never changed.")
        }
        guard QueueConfiguration(after).bytesMax == nil else {
            throw ApiError(.invalidConfig, "martlet.queue.max.bytes counts only the disk, and cannot go with \(Tiering.enableKey).")
        }
        for (key, local) in [("retention.ms", Int(tiering.localMilliseconds)), ("retention.bytes", tiering.localBytes)] {
            let total = max(-1, layers[key].flatMap(wholeNumber) ?? -1)
            if total >= 0, local < 0 || local > total {
                throw ApiError(.invalidConfig, "local.\(key) is \(local); expected 0 to \(key), which is \(total), or -2.")
            }
            guard tiering.uploads || local == total else {
                throw ApiError(
                    .invalidConfig, "With remote.log.copy.disable=true new records stay on the disk: set local.\(key)=-2, too.")
            }
        }
    }

    private func checkEnabling(_ name: String) throws(ApiError) {
        guard node.bool(NodeConfiguration.tieringKey) else {
            throw ApiError(
                .invalidConfig,
                "\(Tiering.enableKey) needs \(NodeConfiguration.tieringKey)=true on all nodes, also on controllers, and a bucket.")
        }
        guard !TopicName.isInternal(name) else { throw ApiError(.invalidConfig, "\(name) is internal, and stays on the disk.") }
        if let gap = featureGaps[.objectStorage] {
            throw ApiError(.invalidConfig, "\(Tiering.enableKey) cannot be set until \(gap.end): not all nodes would obey it.")
        }
    }

    /// Returns the records by which a new topic takes the objects that its configuration names.
    func restoreRecords(_ configuration: [String: String]) throws(ApiError) -> [VersionedRecord] {
        guard configuration[Tiering.idKey] != nil || configuration[Tiering.epochKey] != nil else { return [] }
        guard let id = configuration[Tiering.idKey].flatMap({ Uuid($0) }), Tiering.isEnabled(configuration),
            Tiering.firstEpoch(configuration) > 0
        else { throw ApiError(.invalidConfig, "\(Tiering.idKey) and \(Tiering.epochKey) are for martlet topic restore.") }
        try checkUnused(id)
        let key = Tiering.removalPrefix + "\(id)"
        guard let removal = image.configuration(.broker, "")[key] else { return [] }
        guard removal != Tiering.Removal.purging.rawValue else {
            throw ApiError(.invalidConfig, "The objects of \(id) are being deleted: it is too late for a restore.")
        }
        return [Controller.configRecord(.broker, "", key, nil)]
    }

    private func checkUnused(_ id: Uuid) throws(ApiError) {
        let owner = image.topics.values.first { Tiering.id(image.configuration(.topic, $0.name), $0.id) == id }
        if let owner { throw ApiError(.invalidConfig, "The objects of \(id) belong to the topic \(owner.name).") }
    }

    /// Checks a key of the cluster that gives up the objects of an id.
    func checkRemoval(_ key: String, _ value: String, of broker: String) throws(ApiError) {
        guard broker.isEmpty, let id = Uuid(String(key.dropFirst(Tiering.removalPrefix.count))),
            Tiering.Removal(rawValue: value) != nil
        else { throw ApiError(.invalidConfig, "Expected \(Tiering.removalPrefix)ID=kept or purging, for the whole cluster.") }
        try checkUnused(id)
        guard image.configuration(.broker, "")[key] != Tiering.Removal.purging.rawValue else {
            throw ApiError(.invalidConfig, "The objects of \(id) are being deleted already.")
        }
    }

    func checkWriter(_ key: String, _ value: String, of broker: String) throws(ApiError) {
        let id = key.dropFirst(Tiering.writerPrefix.count)
        guard broker.isEmpty, id.count == 8, id.allSatisfy(\.isHexDigit), value == Tiering.trustedWriter else {
            throw ApiError(
                .invalidConfig,
                "Expected \(Tiering.writerPrefix)ID=\(Tiering.trustedWriter) with 8 hex digits, for the whole cluster.")
        }
    }

    /// Completes a change of a topic's configuration. A topic that gives up its objects gets a new id for later ones, since their purge
    /// may still be running then.
    func changeTiering(_ name: String, _ after: inout [String: String], before: [String: String]) throws(ApiError)
        -> [VersionedRecord]
    {
        if let key = [Tiering.idKey, Tiering.epochKey].first(where: { after[$0] != before[$0] }) {
            throw ApiError(.invalidConfig, "\(key) cannot be changed: brokers keep it.")
        }
        try checkTiering(name, after, before: before)
        guard let topicId = image.topicIds[name], !Tiering.isEnabled(after), let id = Tiering.id(before, topicId) else { return [] }
        var random = SeededRandom(seed: id.high ^ id.low &+ UInt64(bitPattern: image.endOffset.rawValue))
        after[Tiering.idKey] = "\(Uuid.random(using: &random))"
        return [Controller.removal(of: id, .purging)]
    }

    /// The records by which a deleted topic gives up its objects.
    func objectRemoval(ofDeleted topic: TopicImage) -> [VersionedRecord] {
        Tiering.id(image.configuration(.topic, topic.name), topic.id).map { [Controller.removal(of: $0, .kept)] } ?? []
    }

    private static func removal(of id: Uuid, _ removal: Tiering.Removal) -> VersionedRecord {
        configRecord(.broker, "", Tiering.removalPrefix + "\(id)", removal.rawValue)
    }
}

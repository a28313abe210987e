// A topic's tiered storage settings, and the internal settings in which the cluster stores its tiered storage state.

package import Basics

package struct TieringConfiguration: Hashable, Sendable {
    package static let enableKey = TopicKeys.remoteStorageEnable.name
    package static let deleteOnDisableKey = TopicKeys.remoteLogDeleteOnDisable.name
    package static let idKey = TopicKeys.remoteId.name
    package static let epochKey = TopicKeys.remoteEpoch.name
    package static let rollKey = BrokerKeys.remoteRollMs.name
    package static let ownerKey = BrokerKeys.remoteOwner.name
    package static let firstProducerKey = BrokerKeys.remoteFirstProducerId.name
    /// Followed by a storage ID, names a cluster setting that marks that ID's objects as no longer used by any topic.
    /// The value is a `Removal`.
    package static let removalPrefix = "martlet.remote.deleted."
    /// Followed by a writer ID, names a cluster setting that marks that writer's objects as part of this cluster's
    /// history.
    package static let writerPrefix = "martlet.remote.writer."
    package static let trustedWriter = "trusted"
    /// An `ownerKey` value prefix, followed by the current owner's token, that tells brokers to replace the token
    /// immediately.
    package static let takeoverPrefix = "takeover:"
    /// An `ownerKey` value for a cluster that was restored for a recovery drill and only reads the bucket.
    package static let readOnlyOwner = "read-only"

    package enum Removal: String, Sendable {
        /// The objects are retained and can be restored.
        case kept
        case purging
    }

    /// Nil if the objects are stored under the topic ID.
    private var storageIdOverride: Uuid?
    package var isUploadEnabled: Bool
    /// Local retention time; -1 means unlimited.
    package var localRetentionMilliseconds: Int64
    package var localRetentionBytes: Int
    package var rollMilliseconds: Int64
    /// The first leader epoch of a restored topic; 0 otherwise.
    package var firstEpoch: Int32

    /// Nil unless the topic has `remote.storage.enable=true`. `roll` is the value of `rollKey`.
    package init?(_ topic: [String: String], layers: TopicLayers, roll: @autoclosure () -> String? = nil) {
        guard TieringConfiguration.isEnabled(topic) else { return nil }
        func limit(_ key: String) -> Int {
            let local = layers["local." + key].flatMap(parseInteger) ?? -2
            return max(-1, local == -2 ? layers[key].flatMap(parseInteger) ?? -1 : local)
        }
        storageIdOverride = topic[TieringConfiguration.idKey].flatMap { Uuid($0) }
        isUploadEnabled = !(topic[TopicKeys.remoteLogCopyDisable.name].map(isTrue) ?? false)
        localRetentionMilliseconds = Int64(limit("retention.ms"))
        localRetentionBytes = limit("retention.bytes")
        rollMilliseconds = Int64(roll().flatMap(parseInteger) ?? 3_600_000)
        firstEpoch = TieringConfiguration.firstEpoch(topic)
    }

    /// The ID under which the topic's objects are stored in the bucket.
    package func id(_ topicId: Uuid) -> Uuid { storageIdOverride ?? topicId }

    package static func isEnabled(_ topic: [String: String]) -> Bool { topic[enableKey].map(isTrue) ?? false }

    /// Returns nil if the topic is not tiered.
    package static func id(_ topic: [String: String], topicId: Uuid) -> Uuid? {
        isEnabled(topic) ? topic[idKey].flatMap { Uuid($0) } ?? topicId : nil
    }

    package static func firstEpoch(_ topic: [String: String]) -> Int32 {
        Int32(clamping: topic[epochKey].flatMap(parseInteger) ?? 0)
    }

    /// Whether a topic or cluster setting is broker-managed state, which must not be copied like user configuration.
    package static func isInternalState(_ key: String) -> Bool {
        [idKey, epochKey, ownerKey, firstProducerKey].contains(key) || key.hasPrefix(removalPrefix)
            || key.hasPrefix(writerPrefix)
    }

    /// The writer IDs in the cluster's settings, sorted.
    package static func writers(in settings: [String: String]) -> [String] {
        settings.keys.filter { $0.hasPrefix(writerPrefix) }.map { String($0.dropFirst(writerPrefix.count)) }.sorted()
    }
}

extension NodeConfiguration {
    package static let bucketKey = BrokerKeys.rsmConfigStorageS3BucketName.name
    package static let bucketEndpointKey = BrokerKeys.rsmConfigStorageS3EndpointUrl.name
    package static let tieringKey = BrokerKeys.remoteLogStorageSystemEnable.name

    package var hasBucket: Bool {
        self[BrokerKeys.remoteLogStorageSystemEnable] && isBroker && !(self[NodeConfiguration.bucketKey] ?? "").isEmpty
    }

    /// Validates the tiered storage settings. With `acceptsUnsupported`, a non-S3 configuration produces only a
    /// warning.
    mutating func checkBucket(_ acceptsUnsupported: Bool) -> [ConfigurationProblem] {
        guard self[BrokerKeys.remoteLogStorageSystemEnable], isBroker else { return [] }
        let key = NodeConfiguration.bucketKey
        let endpointKey = NodeConfiguration.bucketEndpointKey
        guard hasBucket else {
            let reason = "requires \(key): Martlet supports only S3-compatible tiered storage"
            guard acceptsUnsupported else {
                return [ConfigurationProblem(key: NodeConfiguration.tieringKey, reason: reason)]
            }
            warnings.append("\(NodeConfiguration.tieringKey) \(reason)")
            return []
        }
        var problems: [ConfigurationProblem] = []
        func check(
            _ key: String, _ allowedSymbols: String, expecting expected: String,
            _ isValid: (String) -> Bool = { _ in true }
        ) {
            guard let value = self[key], !value.isEmpty,
                !isValid(value)
                    || !value.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || allowedSymbols.contains($0)) })
            else { return }
            problems.append(ConfigurationProblem(key: key, reason: "is '\(value.printable)'; expected \(expected)"))
        }
        check(key, ".-_", expecting: "only the bucket name, such as segments, without s3:// or a path")
        check("rsm.config.storage.s3.region", "-_", expecting: "a name such as eu-central-1")
        check("rsm.config.key.prefix", ".-_/", expecting: "letters, digits and . - _ /, such as martlet/") {
            !$0.hasPrefix("/") && !$0.contains("//") && !$0.split(separator: "/").contains { $0 == "." || $0 == ".." }
        }
        check(endpointKey, ".-_/:[]", expecting: "a URL such as https://s3.example.com:9000") { value in
            ["http://", "https://"].contains { value.lowercased().hasPrefix($0) && value.count > $0.count }
        }
        return problems
    }
}

// The settings of a topic whose records are copied to the bucket, and the keys under which a cluster keeps its own state of the bucket.

package import Basics

package struct TieringConfiguration: Hashable, Sendable {
    package static let enableKey = "remote.storage.enable"
    package static let deleteOnDisableKey = "remote.log.delete.on.disable"
    package static let idKey = "martlet.remote.id"
    package static let epochKey = "martlet.remote.epoch"
    package static let rollKey = "martlet.remote.roll.ms"
    package static let ownerKey = "martlet.remote.owner"
    package static let firstProducerKey = "martlet.remote.first.producer.id"
    /// With an id behind it, a key of the cluster: no topic has the objects of this id any more. Its value is a `Removal`.
    package static let removalPrefix = "martlet.remote.deleted."
    /// With a writer ID behind it, a cluster setting: the objects of that writer belong to this cluster's history.
    package static let writerPrefix = "martlet.remote.writer."
    package static let trustedWriter = "trusted"
    /// In `ownerKey`, with the current owner's token behind it: the brokers must replace that token at once.
    package static let takeoverPrefix = "takeover:"
    /// In `ownerKey`: the cluster was restored for a drill, and only reads the bucket.
    package static let readOnlyOwner = "read-only"

    package enum Removal: String, Sendable {
        /// A restore can take the objects.
        case kept
        case purging
    }

    /// Nil if the objects are under the id of the topic.
    private var otherId: Uuid?
    package var uploads: Bool
    /// -1 is no limit.
    package var localMilliseconds: Int64
    package var localBytes: Int
    package var rollMilliseconds: Int64
    /// The leader epoch with which a restored topic has begun; 0 for any other.
    package var firstEpoch: Int32

    /// Nil unless the topic has `remote.storage.enable=true`. `roll` is the value of `rollKey`.
    package init?(_ topic: [String: String], _ layers: TopicLayers, roll: @autoclosure () -> String? = nil) {
        guard TieringConfiguration.isEnabled(topic) else { return nil }
        func limit(_ key: String) -> Int {
            let local = layers["local." + key].flatMap(wholeNumber) ?? -2
            return max(-1, local == -2 ? layers[key].flatMap(wholeNumber) ?? -1 : local)
        }
        otherId = topic[TieringConfiguration.idKey].flatMap { Uuid($0) }
        uploads = !(topic["remote.log.copy.disable"].map(isTrue) ?? false)
        (localMilliseconds, localBytes) = (Int64(limit("retention.ms")), limit("retention.bytes"))
        rollMilliseconds = Int64(roll().flatMap(wholeNumber) ?? 3_600_000)
        firstEpoch = TieringConfiguration.firstEpoch(topic)
    }

    /// The id under which the bucket has the records of the topic with the id `topicId`.
    package func id(_ topicId: Uuid) -> Uuid { otherId ?? topicId }

    package static func isEnabled(_ topic: [String: String]) -> Bool { topic[enableKey].map(isTrue) ?? false }

    /// Nil for a topic that keeps nothing in the bucket.
    package static func id(_ topic: [String: String], _ topicId: Uuid) -> Uuid? {
        isEnabled(topic) ? topic[idKey].flatMap { Uuid($0) } ?? topicId : nil
    }

    package static func firstEpoch(_ topic: [String: String]) -> Int32 {
        Int32(clamping: topic[epochKey].flatMap(wholeNumber) ?? 0)
    }

    /// Whether a key of a topic or of the cluster is state that brokers keep, and no setting that could be copied.
    package static func isState(_ key: String) -> Bool {
        [idKey, epochKey, ownerKey, firstProducerKey].contains(key) || key.hasPrefix(removalPrefix) || key.hasPrefix(writerPrefix)
    }

    /// The writer IDs in the cluster's settings, sorted.
    package static func writers(in settings: [String: String]) -> [String] {
        settings.keys.filter { $0.hasPrefix(writerPrefix) }.map { String($0.dropFirst(writerPrefix.count)) }.sorted()
    }
}

extension NodeConfiguration {
    package static let bucketKey = "rsm.config.storage.s3.bucket.name"
    package static let bucketEndpointKey = "rsm.config.storage.s3.endpoint.url"
    package static let tieringKey = "remote.log.storage.system.enable"

    package var hasBucket: Bool {
        bool(NodeConfiguration.tieringKey) && isBroker && !(self[NodeConfiguration.bucketKey] ?? "").isEmpty
    }

    /// With `acceptsUnbuilt` a configuration for another kind of store only gets a warning.
    mutating func checkBucket(_ acceptsUnbuilt: Bool) -> [ConfigurationProblem] {
        guard bool(NodeConfiguration.tieringKey), isBroker else { return [] }
        let (key, endpointKey) = (NodeConfiguration.bucketKey, NodeConfiguration.bucketEndpointKey)
        guard hasBucket else {
            let reason = "needs \(key): Martlet keeps records in stores that speak S3, and in no others"
            guard acceptsUnbuilt else { return [ConfigurationProblem(key: NodeConfiguration.tieringKey, reason: reason)] }
            warnings.append("\(NodeConfiguration.tieringKey) \(reason)")
            return []
        }
        var problems: [ConfigurationProblem] = []
        func check(_ key: String, _ signs: String, expecting expected: String, _ isValid: (String) -> Bool = { _ in true }) {
            guard let value = self[key], !value.isEmpty,
                !isValid(value) || !value.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || signs.contains($0)) })
            else { return }
            problems.append(ConfigurationProblem(key: key, reason: "is '\(value.printable)'; expected \(expected)"))
        }
        check(key, ".-_", expecting: "the name alone, such as segments, without s3:// or a path")
        check("rsm.config.storage.s3.region", "-_", expecting: "a name such as eu-central-1")
        check("rsm.config.key.prefix", ".-_/", expecting: "letters, digits and . - _ /, such as martlet/") {
            !$0.hasPrefix("/") && !$0.contains("//") && !$0.split(separator: "/").contains { $0 == "." || $0 == ".." }
        }
        check(endpointKey, ".-_/:[]", expecting: "an address such as https://s3.example.com:9000") { value in
            ["http://", "https://"].contains { value.lowercased().hasPrefix($0) && value.count > $0.count }
        }
        return problems
    }
}

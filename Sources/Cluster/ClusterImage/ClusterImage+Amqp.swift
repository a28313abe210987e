// AMQP definitions are stored in the cluster metadata as settings of 1,024 memberless groups. They are sharded because
// a change copies all settings of its group. Every release preserves unknown keys. The Amqp module defines the keys and
// values.

import Basics
import Configuration

package enum DefinitionShard {
    private static let prefix = "martlet.amqp/"
    private static let count: UInt64 = 1024
    /// A special key in a definition change that deletes the topic whose ID is the value. If a space and a leader epoch
    /// follow the ID, the deletion is skipped when the leader has since changed.
    package static let topicKey = "topic"

    /// The name of the group that has `key`.
    package static func name(for key: String) -> String { prefix + String(stableHash(key.utf8) % count) }

    package static func isShard(_ group: String) -> Bool { group.utf8.starts(with: prefix.utf8) }

    /// The guest policy does not count as a definition: it is never deleted, and must not block the way back to Apache
    /// Kafka.
    fileprivate static func hasDefinitions(_ group: String, values: [String: String]) -> Bool {
        isShard(group) && values.keys.contains { $0 != GuestPolicy.definitionKey }
    }
}

/// A hash that is stable across processes and releases: FNV-1a with a final bit mix.
package func stableHash(_ bytes: some Sequence<UInt8>, seed: UInt64 = 0) -> UInt64 {
    var digest = bytes.reduce(0xcbf2_9ce4_8422_2325 ^ seed) { ($0 ^ UInt64($1)) &* 0x100_0000_01b3 }
    digest = (digest ^ digest >> 30) &* 0xbf58_476d_1ce4_e5b9
    digest = (digest ^ digest >> 27) &* 0x94d0_49bb_1331_11eb
    return digest ^ digest >> 31
}

extension ClusterImage {
    package func amqpDefinition(_ key: String) -> String? {
        configuration(.group, name: DefinitionShard.name(for: key))[key]
    }

    /// Whether there is a definition, or a topic that a client of AMQP has declared. It looks at all configurations.
    package var hasAmqpDefinitions: Bool {
        configurations.contains { resource, values in
            resource.kind == .group
                ? DefinitionShard.hasDefinitions(resource.name, values: values)
                : values[QueueConfiguration.declarationKey] != nil
        }
    }

    /// The groups that have definitions, in order.
    package var definitionShards: [String] {
        configurations.filter { $0.key.kind == .group && DefinitionShard.hasDefinitions($0.key.name, values: $0.value) }
            .map(\.key.name)
            .sorted()
    }
}

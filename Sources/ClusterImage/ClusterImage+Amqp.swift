// Where the image has the definitions of AMQP: as keys of 1,024 groups that nobody is a member of, since a change copies all keys of its group.
// Every release keeps keys that it does not know. What keys and values mean is in `Amqp/Definitions`.

import Basics
import Configuration

package enum DefinitionShard {
    private static let prefix = "martlet.amqp/"
    private static let count: UInt64 = 1024
    /// Among changes of definitions: deletes the topic whose id is the value. A leader epoch may follow it, after a blank: then the topic
    /// stays if it has another leader by now.
    package static let topicKey = "topic"

    /// The name of the group that has `key`.
    package static func name(for key: String) -> String { prefix + String(lastingDigest(key.utf8) % count) }

    package static func isOne(_ group: String) -> Bool { group.utf8.starts(with: prefix.utf8) }

    /// The guest policy does not count as a definition: it is never deleted, and must not block the way back to Apache Kafka.
    fileprivate static func hasDefinitions(_ group: String, _ values: [String: String]) -> Bool {
        isOne(group) && values.keys.contains { $0 != GuestPolicy.definitionKey }
    }
}

/// A digest that is the same in every process and release: FNV-1a, with its bits mixed.
package func lastingDigest(_ bytes: some Sequence<UInt8>, seed: UInt64 = 0) -> UInt64 {
    var digest = bytes.reduce(0xcbf2_9ce4_8422_2325 ^ seed) { ($0 ^ UInt64($1)) &* 0x100_0000_01b3 }
    digest = (digest ^ digest >> 30) &* 0xbf58_476d_1ce4_e5b9
    digest = (digest ^ digest >> 27) &* 0x94d0_49bb_1331_11eb
    return digest ^ digest >> 31
}

extension ClusterImage {
    package func amqpDefinition(_ key: String) -> String? { configuration(.group, DefinitionShard.name(for: key))[key] }

    /// Whether there is a definition, or a topic that a client of AMQP has declared. It looks at all configurations.
    package var hasAmqpDefinitions: Bool {
        configurations.contains { resource, values in
            resource.kind == .group
                ? DefinitionShard.hasDefinitions(resource.name, values) : values[QueueConfiguration.declarationKey] != nil
        }
    }

    /// The groups that have definitions, in order.
    package var definitionShards: [String] {
        configurations.filter { $0.key.kind == .group && DefinitionShard.hasDefinitions($0.key.name, $0.value) }.map(\.key.name)
            .sorted()
    }
}

// What a restore needs of the metadata, as JSON, and without secrets. `Docs/data-files.md` has the fields.

import Access
import Balance
import Basics
import Bytes
import ClusterImage
import Configuration
import WireProtocol

struct ClusterDescription {
    private let image: ClusterImage

    init(_ image: ClusterImage) { self.image = image }

    /// That of each topic with objects, by the name of its object, and that of the cluster, as `cluster`.
    var texts: [String: String] {
        var (texts, others) = ([String: String](), [Json]())
        for topic in image.topics.values.sorted(by: { $0.name < $1.name }) where !TopicName.isInternal(topic.name) {
            if let id = TieringConfiguration.id(image.configuration(.topic, topic.name), topic.id) {
                texts["topics/\(id)"] = describe(topic).text
            } else {
                others.append(describe(topic))
            }
        }
        texts["cluster"] = cluster(others).text
        return texts
    }

    private func describe(_ topic: TopicImage) -> Json {
        let first = topic.partitions[0]
        return .object([
            ("name", .string(topic.name)), ("partitions", .int(topic.partitions.count)),
            ("replicas", .int((first?.replicas.count ?? 1) - (first?.adding.count ?? 0))),
            ("settings", settings(.topic, topic.name)),
        ])
    }

    private func settings(_ kind: ConfigurationResource.Kind, _ name: String) -> Json {
        // Throttles name brokers, and belong to moves that a restored cluster does not have.
        let kept = image.configuration(kind, name).filter { key, _ in
            !TieringConfiguration.isState(key) && !key.hasSuffix(".throttled.replicas")
                && !(kind == .broker && KeyTable.broker.isSecret(key))
        }
        return .object(kept.sorted { $0.key < $1.key }.map { ($0.key, .string($0.value)) })
    }

    private func cluster(_ topics: [Json]) -> Json {
        let groups = image.configurations.keys.filter { $0.kind == .group }.map(\.name)
            .filter { !DefinitionShard.isOne($0) && $0 != BalanceLedger.group }.sorted()
        let rules = image.securityRecords.sorted { $0.key < $1.key }.compactMap { _, record -> Json? in
            guard case .accessControlEntry(let rule) = record else { return nil }
            return .object([
                ("resourceType", .int(rule.resourceType)), ("resourceName", .string(rule.resourceName)),
                ("patternType", .int(rule.patternType)), ("principal", .string(rule.principal)), ("host", .string(rule.host)),
                ("operation", .int(rule.operation)), ("permissionType", .int(rule.permissionType)),
            ])
        }
        let quotas = image.quotas.sorted.map { entity, values in
            Json.object([
                ("entity", .object(entity.sorted.map { ($0.type, .optional($0.name)) })),
                ("values", .object(values.map { ($0.key, .string("\($0.value)")) })),
            ])
        }
        return .object([
            ("topics", .array(topics)), ("settings", settings(.broker, "")),
            ("groups", .object(groups.map { ($0, settings(.group, $0)) })),
            ("acls", .array(rules)), ("quotas", .array(quotas)),
            ("users", .array(Set(image.scramCredentials.map(\.name)).sorted().map { .string($0) })),
            ("hasAmqp", .bool(!image.definitionShards.isEmpty)), ("nextProducerId", .int(image.nextProducerId)),
        ])
    }
}

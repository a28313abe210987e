// The description of a resource for DescribeConfigs: each key with its value and with all sources that set one.

import ClusterImage
import Configuration
import Controller
import KafkaProtocol

struct ConfigurationDescription {
    typealias Entry = DescribeConfigsResponse.DescribeConfigsResourceResult

    let image: ClusterImage
    let node: NodeConfiguration
    let includesSynonyms: Bool
    let includesDocumentation: Bool

    /// Returns all keys in the order of the table. For the empty broker name, which stands for all brokers, it returns
    /// only the values in the metadata. `LoggerLevels` has the entries of loggers.
    func entries(_ kind: ConfigurationResource.Kind, name: String) -> [Entry] {
        let own = image.configuration(kind, name: name)
        switch kind {
        case .topic:
            let layers = TopicLayers(
                topic: own, brokerDynamic: image.configuration(.broker, name: String(node.nodeId)),
                clusterDynamic: image.configuration(.broker, name: ""), node: node,
                syncsByDefault: image.syncsByDefault(topic: name))
            return KeyTable.topic.keys.filter { !$0.isListedOnlyIfSet || own[$0.name] != nil }
                .map { key in
                    let found = layers.all(key.name)
                    // A default is no synonym if it is from a key in another unit (hours for milliseconds), or from no
                    // broker key.
                    let synonym = topicSynonyms[key.name]?.first
                    return entry(
                        key, found: found.filter { $0.source != .defaultValue || $0.name == synonym },
                        isReadOnly: TieringConfiguration.isInternalState(key.name),
                        value: found.first?.value)
                }
        case .broker where name.isEmpty:
            let known = KeyTable.broker.keys.compactMap { key -> Entry? in
                guard let value = own[key.name] else { return nil }
                let found = TopicLayers.LayerValue(name: key.name, value: value, source: .dynamicCluster)
                return entry(key, found: [found], isReadOnly: key.mode == .readOnly)
            }
            return known + custom([(own, .dynamicCluster)])
        case .broker:
            let shown = KeyTable.broker.keys.filter {
                !KeyTable.internalKeys.contains($0.name) || node.configured[$0.name] != nil
            }
            return shown.map { entry($0, found: brokerLayers($0.name), isReadOnly: $0.mode == .readOnly) }
                + custom([(own, .dynamicBroker), (image.configuration(.broker, name: ""), .dynamicCluster)])
        case .group:
            return KeyTable.group.keys.filter { !$0.isExtension || own[$0.name] != nil }.map {
                entry($0, found: layers($0, own: own, source: .group), isReadOnly: false)
            }
        case .clientMetrics:
            return KeyTable.clientMetrics.keys.map {
                entry($0, found: layers($0, own: own, source: .clientMetrics), isReadOnly: false)
            }
        case .brokerLogger: return []
        }
    }

    private func entry(
        _ key: ConfigurationKey, found: [TopicLayers.LayerValue], isReadOnly: Bool, value: String? = nil
    ) -> Entry {
        let isSensitive = key.kind == .password
        return Entry {
            $0.name = key.name
            $0.value = isSensitive ? nil : value ?? found.first?.value ?? key.defaultValue
            $0.readOnly = isReadOnly
            $0.configSource = (found.first?.source ?? .defaultValue).rawValue
            $0.isSensitive = isSensitive
            $0.configType = key.kind.wireType
            $0.documentation = includesDocumentation ? key.summary : nil
            if includesSynonyms {
                $0.synonyms = found.map { layer in
                    DescribeConfigsResponse.DescribeConfigsSynonym {
                        $0.name = layer.name
                        $0.value = isSensitive ? nil : layer.value
                        $0.source = layer.source.rawValue
                    }
                }
            }
        }
    }

    /// Returns the keys of listeners and plug-ins; the first of `layers` that sets a key counts. Values for plug-ins
    /// are not shown, since any of them may be a secret.
    private func custom(_ layers: [([String: String], TopicLayers.Source)]) -> [Entry] {
        let names = Set(layers.flatMap(\.0.keys)).filter {
            KeyTable.broker[$0] == nil && !$0.hasPrefix(TieringConfiguration.writerPrefix)
        }
        return names.sorted().map { name in
            let layer = layers.first { $0.0[name] != nil }
            let isSecret = KeyTable.broker.isSecret(name)
            return Entry {
                $0.name = name
                $0.value = isSecret ? nil : layer?.0[name]
                $0.configSource = (layer?.1 ?? .dynamicCluster).rawValue
                $0.isSensitive = isSecret
            }
        }
    }

    private func brokerLayers(_ key: String) -> [TopicLayers.LayerValue] {
        var found: [TopicLayers.LayerValue] = []
        func add(_ value: String?, _ source: TopicLayers.Source) {
            if let value { found.append(TopicLayers.LayerValue(name: key, value: value, source: source)) }
        }
        add(image.configuration(.broker, name: String(node.nodeId))[key], .dynamicBroker)
        add(image.configuration(.broker, name: "")[key], .dynamicCluster)
        if node.origin(of: key) == .defaultValue {
            add(node[key], .defaultValue)
        } else {
            add(node[key], .node)
            add(KeyTable.broker[key]?.defaultValue, .defaultValue)
        }
        return found
    }

    /// Returns the sources of a key of a group or subscription: its own value, then the value of the broker key for
    /// groups, then the default.
    private func layers(
        _ key: ConfigurationKey, own: [String: String], source: TopicLayers.Source
    ) -> [TopicLayers.LayerValue] {
        var found: [TopicLayers.LayerValue] = []
        if let value = own[key.name] {
            found.append(TopicLayers.LayerValue(name: key.name, value: value, source: source))
        }
        if source == .group, let synonym = groupSynonym(of: key.name) { return found + brokerLayers(synonym) }
        if let value = key.defaultValue {
            found.append(TopicLayers.LayerValue(name: key.name, value: value, source: .defaultValue))
        }
        return found
    }
}

extension ConfigurationKey.Kind {
    /// Code of the type in the protocol (KIP-569).
    fileprivate var wireType: Int8 {
        switch self {
        case .bool: 1
        case .string: 2
        case .int: 3
        case .long: 5
        case .double: 6
        case .list: 7
        case .password: 9
        }
    }
}

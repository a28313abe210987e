// Keys for one listener: `listener.name.<name in lower case>.<key>`, which override the key without the prefix. Keys for one mechanism of
// a listener have that before the key: `listener.name.clients.plain.sasl.jaas.config`.

package struct ListenerKey {
    /// What one running broker can change by AlterConfigs (KIP-226): where its certificates are.
    private static let storeKeys: Set<String> = [
        "ssl.key.password", "ssl.keystore.certificate.chain", "ssl.keystore.key", "ssl.keystore.location", "ssl.keystore.password",
        "ssl.keystore.type", "ssl.truststore.certificates", "ssl.truststore.location", "ssl.truststore.password",
        "ssl.truststore.type",
    ]

    private static let prefix = "listener.name."
    private static let others = ["max.connections", "max.connection.creation.rate", "connections.max.reauth.ms"]

    /// The name of the listener, in upper case as in `listeners`.
    package let listener: String
    package let key: ConfigurationKey

    /// Nil unless `name` has the prefix and ends with a key that a listener can have.
    package init?(_ name: String) {
        guard name.hasPrefix(ListenerKey.prefix) else { return nil }
        let rest = name.dropFirst(ListenerKey.prefix.count)
        guard let dot = rest.firstIndex(of: "."), rest[..<dot] == rest[..<dot].lowercased() else { return nil }
        var own = String(rest[rest.index(after: dot)...])
        for mechanism in saslMechanisms where own.hasPrefix(mechanism.lowercased() + ".") {
            own.removeFirst(mechanism.count + 1)
        }
        guard let key = KeyTable.broker[own],
            key.name.hasPrefix("ssl.") || key.name.hasPrefix("sasl.") || ListenerKey.others.contains(key.name)
        else { return nil }
        // Without a mechanism the logins would have no effect.
        if own == rest[rest.index(after: dot)...], own == "sasl.jaas.config" { return nil }
        listener = rest[..<dot].uppercased()
        self.key = key
    }

    /// Returns what is wrong with a name that begins with the prefix, in any case of letters, and is no key of a listener; else
    /// nil.
    static func advice(on name: String) -> String? {
        let small = name.lowercased()
        guard small.hasPrefix(prefix), ListenerKey(name) == nil else { return nil }
        if ListenerKey(small) != nil { return "must be in lower case: \(small)" }
        let parts = small.dropFirst(prefix.count).split(separator: ".", maxSplits: 1)
        guard parts.count == 2, !parts[0].isEmpty else { return "names no key; expected \(prefix)<name in lower case>.<key>" }
        if parts[1] == "sasl.jaas.config" {
            return "needs the mechanism before the key, such as \(prefix)\(parts[0]).plain.sasl.jaas.config"
        }
        var key = String(parts[1])
        var mechanism = ""
        if !key.hasPrefix("ssl."), !key.hasPrefix("sasl."), let sasl = key.firstRange(of: ".sasl.") {
            let given = String(key[..<sasl.lowerBound])
            let known = saslMechanisms.map { $0.lowercased() }
            guard known.contains(given) else {
                return "names the mechanism '\(given)'; expected one of \(known.joined(separator: ", "))"
            }
            mechanism = given + "."
            key = String(key[key.index(after: sasl.lowerBound)...])
        }
        guard KeyTable.broker[key] == nil, let similar = KeyTable.broker.suggestion(for: key) else { return nil }
        return "is an unknown key; did you mean \(prefix)\(parts[0]).\(mechanism)\(similar)?"
    }

    /// Whether `name` says where the certificates of a listener are.
    package static func isStore(_ name: String) -> Bool { ListenerKey(name).map { storeKeys.contains($0.key.name) } ?? false }

    static func name(_ key: String, of listener: String) -> String { prefix + listener.lowercased() + "." + key }
}

extension KeyTable {
    /// Whether nobody may see the value of `name`. That of an unknown key may belong to a plug-in, and any of those be a password.
    package func isSecret(_ name: String) -> Bool { (self[name] ?? ListenerKey(name)?.key).map { $0.kind == .password } ?? true }
}

extension NodeConfiguration {
    /// Returns what Martlet makes of a broker key, also of one for a listener, an old one or one for a plug-in.
    package static func support(of name: String) -> ConfigurationKey.Support {
        if let key = KeyTable.broker[name] ?? ListenerKey(name)?.key { return key.support }
        if ObsoleteKey(name: name) != nil { return .pointless }
        return unbuiltFamilies.contains(where: name.hasPrefix) ? .refused : .later
    }

    /// Returns the value of `key` for `listener`, and the name of the key that has it. `changes` has what was changed while the node
    /// runs.
    package func value(
        _ key: String, for listener: String, changes: [String: String] = [:]
    ) -> (name: String, value: String)? {
        let own = ListenerKey.name(key, of: listener)
        if let value = changes[own] { return (own, value) }
        if let value = configured[own]?.value { return (own, value) }
        return self[key].map { (key, $0) }
    }

    /// Returns the value of `key` for a mechanism of `listener`, and the name of the key that has it.
    package func value(_ key: String, for listener: String, _ mechanism: String) -> (name: String, value: String)? {
        let own = ListenerKey.name("\(mechanism.lowercased()).\(key)", of: listener)
        if let value = configured[own]?.value { return (own, value) }
        return value(key, for: listener)
    }

    /// Returns `ssl.client.auth` of a listener. Where clients log in, it counts only with the prefix of the listener, as in Kafka.
    package func clientCertificates(for listener: String) -> String? {
        guard let found = value("ssl.client.auth", for: listener) else { return nil }
        return found.name == "ssl.client.auth" && saslListeners.contains(listener) ? nil : found.value
    }

    /// Finds keys for listeners that the node does not have: their settings would have no effect.
    func misnamedListenerKeys(_ protocols: [String: String]) -> [ConfigurationProblem] {
        let known = Set(protocols.keys).union(controllerListenerNames).union(listeners.map(\.name))
            .union(amqpListeners.map(\.name).filter { $0 == NodeConfiguration.secureAmqpName })
        return configured.keys.sorted().compactMap { name in
            guard let key = ListenerKey(name), !known.contains(key.listener) else { return nil }
            return ConfigurationProblem(
                key: name, reason: "names the listener \(key.listener); expected one of \(known.sorted().joined(separator: ", "))")
        }
    }
}

// Reads and validates each listener's SASL configuration, both for authenticating clients and for authenticating this
// node to its peers.

package import Basics

/// The supported SASL mechanisms.
package let saslMechanisms = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"]

extension NodeConfiguration {
    /// The mechanisms enabled on `listener`, in configured order.
    package func mechanisms(of listener: String) -> [String] {
        splitList(value(BrokerKeys.saslEnabledMechanisms.name, for: listener)?.value ?? "").map { $0.uppercased() }
    }

    private func jaasConfigKey(_ listener: String, mechanism: String) -> String {
        ListenerKey.name("\(mechanism.lowercased()).sasl.jaas.config", of: listener)
    }

    /// Returns a mechanism's JAAS entry, if any.
    package func jaasEntry(_ listener: String, mechanism: String) -> JaasEntry? {
        guard let text = configured[jaasConfigKey(listener, mechanism: mechanism)]?.value else {
            return jaasFile?.entry(listener, module: NodeConfiguration.loginModule(mechanism))
        }
        return try? JaasEntry(text)
    }

    /// The mechanism this node uses to authenticate to `listener` on other nodes, or nil if it never connects there.
    package func outboundMechanism(for listener: String) -> (key: String, name: String)? {
        let key: String
        if controllerListenerNames.first == listener {
            key = "sasl.mechanism.controller.protocol"
        } else if isBroker, interBrokerListener == listener {
            key = "sasl.mechanism.inter.broker.protocol"
        } else {
            return nil
        }
        return (key, self[key]?.uppercased() ?? "")
    }

    /// The name of the Java login module for a mechanism.
    private static func loginModule(_ mechanism: String) -> String {
        ["PLAIN": "PlainLoginModule", "OAUTHBEARER": "OAuthBearerLoginModule"][mechanism] ?? "ScramLoginModule"
    }

    /// Reports settings that would prevent all clients from authenticating or keep this node out of its cluster.
    func authenticationProblems() -> [ConfigurationProblem] {
        if let problem = jaasFile?.problem, let listener = saslListeners.first {
            return [
                ConfigurationProblem(
                    key: JaasFile.key, reason: "\(self[JaasFile.key] ?? ""), for \(listener): \(problem)")
            ]
        }
        return saslListeners.flatMap { listener in
            enabledMechanismProblems(listener) + outboundAuthenticationProblems(listener)
        }
    }

    private func enabledMechanismProblems(_ listener: String) -> [ConfigurationProblem] {
        guard listeners.contains(where: { $0.name == listener }) else { return [] }
        let key = value(BrokerKeys.saslEnabledMechanisms.name, for: listener)?.name ?? "sasl.enabled.mechanisms"
        let offered = mechanisms(of: listener)
        if let unknown = offered.first(where: { !saslMechanisms.contains($0) }) {
            let isDefault = origin(of: key) == .defaultValue
            return [
                ConfigurationProblem(
                    key: key,
                    reason:
                        "\(unknown)\(isDefault ? ", the default," : "") is not supported; \(listener) needs one or more of "
                        + saslMechanisms.joined(separator: ", "))
            ]
        }
        if controllerListenerNames.contains(listener), let scram = offered.first(where: { $0.hasPrefix("SCRAM") }) {
            return [
                ConfigurationProblem(
                    key: key,
                    reason:
                        """
                        \(listener) cannot use \(scram): SCRAM credentials are stored in the metadata, which \
                        controllers can read only after authenticating; use PLAIN or OAUTHBEARER
                        """)
            ]
        }
        return offered.compactMap { mechanism in jaasProblem(listener, mechanism: mechanism) }
            + (offered.contains("OAUTHBEARER") ? tokenProblems(listener) : [])
    }

    /// Reports OAUTHBEARER settings that would accept arbitrary tokens.
    private func tokenProblems(_ listener: String) -> [ConfigurationProblem] {
        func setting(_ key: String) -> (name: String, value: String) {
            value(key, for: listener, mechanism: "OAUTHBEARER") ?? (key, "")
        }
        func problem(_ key: String, _ reason: String) -> ConfigurationProblem {
            ConfigurationProblem(key: setting(key).name, reason: reason)
        }
        if setting(BrokerKeys.saslOauthbearerJwksEndpointUrl.name).value.isEmpty {
            guard !self[BrokerKeys.oauthbearerAcceptUnsigned] else { return [] }
            return [
                problem(
                    "sasl.oauthbearer.jwks.endpoint.url",
                    "is missing; \(listener) needs the URL of the OAuth provider's signing keys (JWKS)")
            ]
        }
        return ["audience", "issuer"].compactMap { claim in
            let expected = "sasl.oauthbearer.expected.\(claim)"
            let allowed = "sasl.oauthbearer.allow.unverified.\(claim)"
            guard setting(expected).value.isEmpty, !isTrue(setting(allowed).value) else { return nil }
            return problem(
                expected,
                """
                is missing, so tokens intended for other services would be accepted; set it, or set \
                \(allowed)=true to skip this check
                """)
        }
    }

    private func jaasProblem(_ listener: String, mechanism: String) -> ConfigurationProblem? {
        let key = jaasConfigKey(listener, mechanism: mechanism)
        guard let text = configured[key]?.value else {
            guard mechanism == "PLAIN", jaasEntry(listener, mechanism: mechanism) == nil else { return nil }
            let file = self[JaasFile.key].map { path in
                let modules = jaasFile?.section(listener)?.map(\.module) ?? []
                return "; the KafkaServer section of \(path) has "
                    + (modules.isEmpty ? "no module" : "only \(modules.joined(separator: ", "))")
                    + ", not PlainLoginModule"
            }
            return ConfigurationProblem(
                key: key,
                reason: """
                    is missing, so no client could authenticate: set it to PlainLoginModule with an option \
                    user_NAME=\"PASSWORD\" for each user
                    """ + (file ?? ""))
        }
        do throws(JaasEntry.Failure) {
            let entry = try JaasEntry(text)
            let module = NodeConfiguration.loginModule(mechanism)
            guard entry.module == module else {
                return ConfigurationProblem(
                    key: key, reason: "specifies the login module \(entry.module), but \(mechanism) requires \(module)")
            }
            return nil
        } catch {
            return ConfigurationProblem(key: key, reason: "\(error)")
        }
    }

    private func outboundAuthenticationProblems(_ listener: String) -> [ConfigurationProblem] {
        guard hasQuorumPeers, let outbound = outboundMechanism(for: listener) else { return [] }
        guard saslMechanisms.contains(outbound.name) else {
            return [
                ConfigurationProblem(
                    key: outbound.key,
                    reason:
                        "\(outbound.name) is not supported; expected one of \(saslMechanisms.joined(separator: ", "))")
            ]
        }
        // OAUTHBEARER settings are validated where tokens are requested.
        guard outbound.name != "OAUTHBEARER", jaasEntry(listener, mechanism: outbound.name)?.account == nil else {
            return []
        }
        return [
            ConfigurationProblem(
                key: jaasConfigKey(listener, mechanism: outbound.name),
                reason: "must include the username and password that this node uses to authenticate to other nodes")
        ]
    }
}

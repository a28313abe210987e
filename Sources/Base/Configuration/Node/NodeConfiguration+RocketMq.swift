// RocketMQ listener settings: the addresses, and the users that sign requests.

import Basics

extension NodeConfiguration {
    package static let rocketMqListenersKey = BrokerKeys.rocketMqListeners.name
    static let rocketMq = SchemeListeners(key: rocketMqListenersKey, name: "ROCKETMQ", usualPort: 9876)
    private static let advertisedRocketMq = SchemeListeners(
        key: BrokerKeys.rocketMqAdvertisedListeners.name, name: rocketMq.name, usualPort: rocketMq.usualPort)

    /// The listener names, under which brokers also register these endpoints.
    package static let rocketMqNames = [rocketMq.name, rocketMq.secureName]
    /// Applies to both schemes.
    package static let rocketMqUsersKey = ListenerKey.name("plain.sasl.jaas.config", of: rocketMq.name)

    /// Empty by default, and on a controller-only node.
    package var rocketMqListeners: [Listener] { NodeConfiguration.rocketMq.listeners(of: self) }

    /// The secret keys, by access key.
    package var rocketMqUsers: [String: String] {
        configured[NodeConfiguration.rocketMqUsersKey].flatMap { try? JaasEntry($0.value).users } ?? [:]
    }

    /// The address that routes contain. Its port is 0 if the system chooses the listener's.
    package func advertisedAddress(ofRocketMq listener: Listener) -> Listener {
        let advertised = NodeConfiguration.advertisedRocketMq.listeners(of: self).first { $0.name == listener.name }
        var address = advertised ?? listener
        if address.isWildcard { address.host = brokerEndpoints.first { !$0.isWildcard }?.host ?? "localhost" }
        return address
    }

    /// Whether any client can use the RocketMQ listener `name`.
    package func admitsRocketMqClients(on name: String) -> Bool {
        !isSecured || !rocketMqUsers.isEmpty
            || tlsListeners.contains(name) && sslClientAuth(for: name) ?? "none" != "none"
    }

    func checkRocketMqListeners() -> [ConfigurationProblem] {
        var problems = NodeConfiguration.rocketMq.problems(of: self)
        let advertised = NodeConfiguration.advertisedRocketMq
        if let problem = advertised.addressProblem(of: self) { problems.append(problem) }
        if problems.isEmpty,
            let unknown = advertised.listeners(of: self).first(where: { !hasRocketMqListener($0.name) })
        {
            let scheme = unknown.name == advertised.name ? "tcp" : "ssl"
            problems.append(
                ConfigurationProblem(
                    key: advertised.key,
                    reason: "\(NodeConfiguration.rocketMqListenersKey) has no \(scheme):// listener"))
        }
        // Ignoring either mistake would leave the listener open to everyone.
        let usersKey = NodeConfiguration.rocketMqUsersKey
        if configured[usersKey] != nil, rocketMqUsers.isEmpty || rocketMqUsers.values.contains("") {
            problems.append(
                ConfigurationProblem(key: usersKey, reason: #"needs user_ACCESSKEY="SECRETKEY" for each RocketMQ user"#)
            )
        }
        for name in configured.keys.sorted() where name != usersKey && name.hasSuffix(".sasl.jaas.config") {
            guard let listener = ListenerKey(name)?.listener, NodeConfiguration.rocketMqNames.contains(listener),
                !listeners.contains(where: { $0.name == listener })
            else { continue }
            problems.append(
                ConfigurationProblem(key: name, reason: "has no effect; RocketMQ users belong in \(usersKey)"))
        }
        return problems
    }

    private func hasRocketMqListener(_ name: String) -> Bool { rocketMqListeners.contains { $0.name == name } }
}

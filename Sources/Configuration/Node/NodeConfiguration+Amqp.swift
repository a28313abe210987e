// The listeners of a node for AMQP 0-9-1. They have a key of their own, since clients of Kafka learn those of `listeners`.

extension NodeConfiguration {
    private static let amqpListenersKey = "martlet.amqp.listeners"
    package static let amqpQueueBytesKey = "martlet.amqp.queues.max.bytes"
    /// The name of the listeners with TLS.
    static let secureAmqpName = "AMQPS"

    /// A controller that is no broker has none.
    package var amqpListeners: [Listener] { isBroker ? list(NodeConfiguration.amqpListenersKey).compactMap(Listener.init) : [] }

    /// Whether somebody has asked for them. Else the node starts without one whose port is taken.
    package var needsAmqpListeners: Bool { isAskedFor(NodeConfiguration.amqpListenersKey, inImages: "AMQP://:5672") }

    package static let managementListenerKey = "martlet.management.listener"

    /// Where the node serves the management API; nil if it does not.
    package var managementListener: Listener? {
        guard isBroker, needsManagementListener || !amqpListeners.isEmpty else { return nil }
        return self[NodeConfiguration.managementListenerKey].flatMap(Listener.init)
    }

    package var needsManagementListener: Bool { isAskedFor(NodeConfiguration.managementListenerKey, inImages: "http://:15672") }

    /// The container images have variables for AMQP, whether their users want it or not.
    private func isAskedFor(_ key: String, inImages value: String) -> Bool {
        origin(of: key) != .defaultValue && !(origin(of: key) == .environment && self[key] == value)
    }

    func checkAmqpListeners() -> ConfigurationProblem? {
        let names = ["AMQP", NodeConfiguration.secureAmqpName]
        return list(NodeConfiguration.amqpListenersKey).first { !names.contains(Listener($0)?.name ?? "") }.map {
            ConfigurationProblem(
                key: NodeConfiguration.amqpListenersKey,
                reason: "'\($0)' is not AMQP://HOST:PORT or AMQPS://HOST:PORT, such as AMQP://127.0.0.1:5672")
        }
    }
}

// The listeners of a node for AMQP 0-9-1. They have a key of their own, since clients of Kafka learn those of `listeners`.

extension NodeConfiguration {
    private static let amqpListenersKey = "martlet.amqp.listeners"
    package static let amqpQueueBytesKey = "martlet.amqp.queues.max.bytes"

    /// A controller that is no broker has none.
    package var amqpListeners: [Listener] { isBroker ? list(NodeConfiguration.amqpListenersKey).compactMap(Listener.init) : [] }

    func checkAmqpListeners() -> ConfigurationProblem? {
        guard let wrong = list(NodeConfiguration.amqpListenersKey).first(where: { Listener($0)?.name != "AMQP" }) else {
            return nil
        }
        let tls = Listener(wrong)?.name == "AMQPS" ? "Martlet has no TLS for AMQP: " : ""
        return ConfigurationProblem(
            key: NodeConfiguration.amqpListenersKey,
            reason: "\(tls)'\(wrong)' is not AMQP://HOST:PORT, such as AMQP://127.0.0.1:5672")
    }
}

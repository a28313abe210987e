// Broker settings for listeners and connections.

extension BrokerKeys {
    package static let listeners = Setting<[String]>(
        "listeners", default: "PLAINTEXT://127.0.0.1:9092", mode: .perBroker,
        summary: "The addresses on which the node listens, as a list of NAME://HOST:PORT.")
    package static let advertisedListeners = Setting<[String]?>(
        "advertised.listeners",
        summary: "The addresses advertised to clients, if they differ from listeners.")
    package static let listenerSecurityProtocolMap = Setting<[String]>(
        "listener.security.protocol.map",
        default: "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT", mode: .perBroker,
        summary: "Maps listener names to security protocols.")
    package static let controllerListenerNames = Setting<[String]>(
        "controller.listener.names", default: "",
        summary: "The names of the controller listeners.")
    package static let interBrokerListenerName = Setting<String?>(
        "inter.broker.listener.name",
        summary: "The listener used for communication between brokers.")
    package static let securityInterBrokerProtocol = Setting<String>(
        "security.inter.broker.protocol", default: "PLAINTEXT",
        range: .oneOf(["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]),
        summary: "The security protocol used between brokers if inter.broker.listener.name is not set.")
    package static let socketRequestMaxBytes = Setting<Int>(
        "socket.request.max.bytes", default: "104857600", range: .atLeast(1),
        summary: "The maximum size of a request.")
    static let socketSendBufferBytes = Setting<Int>(
        "socket.send.buffer.bytes", default: "102400", support: .notApplicable,
        summary: "The socket send buffer size. Martlet lets the kernel tune it.")
    static let socketReceiveBufferBytes = Setting<Int>(
        "socket.receive.buffer.bytes", default: "102400", support: .notApplicable,
        summary: "The socket receive buffer size. Martlet lets the kernel tune it.")
    static let socketListenBacklogSize = Setting<Int>(
        "socket.listen.backlog.size", default: "50", range: .atLeast(1), support: .notApplicable,
        summary: "The maximum number of connections waiting to be accepted.")
    package static let maxConnections = Setting<Int>(
        "max.connections", default: "2147483647", range: .atLeast(0), mode: .clusterWide,
        summary: "The maximum number of connections to this node.")
    package static let maxConnectionsPerIp = Setting<Int>(
        "max.connections.per.ip", default: "2147483647", range: .atLeast(0), mode: .clusterWide,
        summary: "The maximum number of connections per IP address.")
    package static let maxConnectionsPerIpOverrides = Setting<String>(
        "max.connections.per.ip.overrides", default: "", range: .addresses, mode: .clusterWide,
        summary:
            "Overrides of max.connections.per.ip, as a list of address:count. A host name covers all of its addresses.")
    package static let maxConnectionCreationRate = Setting<Int>(
        "max.connection.creation.rate", default: "2147483647", range: .atLeast(0), mode: .clusterWide,
        summary: "The maximum number of new connections per second.")
    package static let connectionsMaxIdleMs = Setting<Int>(
        "connections.max.idle.ms", kind: .long, default: "600000",
        summary: "The time after which an idle connection is closed.")
    package static let connectionFailedAuthenticationDelayMs = Setting<Int>(
        "connection.failed.authentication.delay.ms", default: "100", range: .atLeast(0),
        summary: "The delay before closing a connection that failed authentication.")
    package static let connectionsMaxReauthMs = Setting<Int>(
        "connections.max.reauth.ms", kind: .long, default: "0",
        summary: "The time after which a client must reauthenticate; 0 disables reauthentication.")
    package static let queuedMaxRequests = Setting<Int>(
        "queued.max.requests", default: "500", range: .atLeast(1),
        summary: "The maximum number of in-flight requests per connection.")
    package static let queuedMaxRequestBytes = Setting<Int>(
        "queued.max.request.bytes", kind: .long, default: "-1",
        summary: "The maximum total size of in-flight requests; -1 means a quarter of the node's memory limit.")
    package static let requestTimeoutMs = Setting<Int>(
        "request.timeout.ms", default: "30000", support: .notApplicable,
        summary: "How long a node waits for a response from another node.")
    static let socketConnectionSetupTimeoutMs = Setting<Int>(
        "socket.connection.setup.timeout.ms", kind: .long, default: "10000", support: .ignored,
        summary: "The initial timeout for establishing a connection.")
    static let socketConnectionSetupTimeoutMaxMs = Setting<Int>(
        "socket.connection.setup.timeout.max.ms", kind: .long, default: "30000", support: .ignored,
        summary: "The maximum timeout for establishing a connection.")

    static let listenersSection: [ConfigurationKey] = [
        listeners.key, advertisedListeners.key, listenerSecurityProtocolMap.key, controllerListenerNames.key,
        interBrokerListenerName.key, securityInterBrokerProtocol.key, socketRequestMaxBytes.key,
        socketSendBufferBytes.key, socketReceiveBufferBytes.key, socketListenBacklogSize.key, maxConnections.key,
        maxConnectionsPerIp.key, maxConnectionsPerIpOverrides.key, maxConnectionCreationRate.key,
        connectionsMaxIdleMs.key, connectionFailedAuthenticationDelayMs.key, connectionsMaxReauthMs.key,
        queuedMaxRequests.key, queuedMaxRequestBytes.key, requestTimeoutMs.key, socketConnectionSetupTimeoutMs.key,
        socketConnectionSetupTimeoutMaxMs.key,
    ]
}

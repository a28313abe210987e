// Broker settings for listeners and connections.

extension BrokerKeys {
    package static let listeners = Setting<[String]>(
        "listeners", default: "PLAINTEXT://127.0.0.1:9092", mode: .perBroker,
        summary: "The addresses on which the node listens, NAME://HOST:PORT.")
    package static let advertisedListeners = Setting<[String]?>(
        "advertised.listeners",
        summary: "The addresses for clients, if they differ from listeners.")
    package static let listenerSecurityProtocolMap = Setting<[String]>(
        "listener.security.protocol.map",
        default: "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT", mode: .perBroker,
        summary: "The security protocol of each listener name.")
    package static let controllerListenerNames = Setting<[String]>(
        "controller.listener.names", default: "",
        summary: "The names of the listeners for controllers.")
    package static let interBrokerListenerName = Setting<String?>(
        "inter.broker.listener.name",
        summary: "The listener that brokers use among each other.")
    package static let securityInterBrokerProtocol = Setting<String>(
        "security.inter.broker.protocol", default: "PLAINTEXT",
        range: .oneOf(["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]),
        summary: "The security protocol among brokers, if no listener is named.")
    package static let socketRequestMaxBytes = Setting<Int>(
        "socket.request.max.bytes", default: "104857600", range: .atLeast(1),
        summary: "The largest request.")
    static let socketSendBufferBytes = Setting<Int>(
        "socket.send.buffer.bytes", default: "102400", support: .notApplicable,
        summary: "The kernel's send buffer; the kernel sizes it by itself.")
    static let socketReceiveBufferBytes = Setting<Int>(
        "socket.receive.buffer.bytes", default: "102400", support: .notApplicable,
        summary: "The kernel's receive buffer; the kernel sizes it by itself.")
    static let socketListenBacklogSize = Setting<Int>(
        "socket.listen.backlog.size", default: "50", range: .atLeast(1), support: .notApplicable,
        summary: "Connections that may wait to be accepted.")
    package static let maxConnections = Setting<Int>(
        "max.connections", default: "2147483647", range: .atLeast(0), mode: .clusterWide,
        summary: "Limit of the connections of this node.")
    package static let maxConnectionsPerIp = Setting<Int>(
        "max.connections.per.ip", default: "2147483647", range: .atLeast(0), mode: .clusterWide,
        summary: "Limit of the connections from one IP address.")
    package static let maxConnectionsPerIpOverrides = Setting<String>(
        "max.connections.per.ip.overrides", default: "", range: .addresses, mode: .clusterWide,
        summary: "Different limits for some clients, address:count,…; a host name stands for all its addresses.")
    package static let maxConnectionCreationRate = Setting<Int>(
        "max.connection.creation.rate", default: "2147483647", range: .atLeast(0), mode: .clusterWide,
        summary: "Limit of new connections per second.")
    package static let connectionsMaxIdleMs = Setting<Int>(
        "connections.max.idle.ms", kind: .long, default: "600000",
        summary: "The time after which an idle connection is closed.")
    package static let connectionFailedAuthenticationDelayMs = Setting<Int>(
        "connection.failed.authentication.delay.ms", default: "100", range: .atLeast(0),
        summary: "The wait before a refused connection closes.")
    package static let connectionsMaxReauthMs = Setting<Int>(
        "connections.max.reauth.ms", kind: .long, default: "0",
        summary: "The time after which a client must log in again; 0 for never.")
    package static let queuedMaxRequests = Setting<Int>(
        "queued.max.requests", default: "500", range: .atLeast(1),
        summary: "Limit of the requests in flight of a connection.")
    package static let queuedMaxRequestBytes = Setting<Int>(
        "queued.max.request.bytes", kind: .long, default: "-1",
        summary: """
            Limit of the bytes of all requests without a response; -1 means a quarter of the memory that the node may \
            use.
            """)
    package static let requestTimeoutMs = Setting<Int>(
        "request.timeout.ms", default: "30000", support: .notApplicable,
        summary: "The time that a node waits for the response of another node.")
    static let socketConnectionSetupTimeoutMs = Setting<Int>(
        "socket.connection.setup.timeout.ms", kind: .long, default: "10000", support: .ignored,
        summary: "How long a node waits for a connection.")
    static let socketConnectionSetupTimeoutMaxMs = Setting<Int>(
        "socket.connection.setup.timeout.max.ms", kind: .long, default: "30000", support: .ignored,
        summary: "The longest time that a node waits for a connection.")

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

// Who uses a `QueueSession`, and how it behaves.

package import AmqpEncoding
package import Basics
package import Environment

package struct SessionOptions: Sendable {
    /// What happens to a publish while memory or disk space is low, or its temporary queue is full.
    package enum FlowControl: Sendable {
        /// The publish and all later commands of the session wait.
        case blocksSession
        /// The front end holds publishes back itself, so the session accepts them. Only commits wait.
        case byFrontend
    }

    package var user: ShortString
    package var virtualHost: ShortString
    /// The user has full access wherever no explicit permissions are set.
    package var isTrusted: Bool
    package var maxChannels = Int(UInt16.max)
    package var flowControl = FlowControl.blocksSession
    /// A channel fails if a message stays unacked for longer than its queue's consumer timeout.
    package var hasConsumerTimeout = true
    /// A prefetch for each consumer also applies to the existing ones, as kombu expects of every broker except RabbitMQ.
    /// Celery raises the prefetch for each scheduled task.
    package var updatesExistingConsumers = false
    /// The client may set any `user-id` property.
    package var isImpersonator = false
    /// The client only moves or inspects messages, so its requeues do not count as deliveries.
    package var requeuesAsUndelivered = false
    /// Internal exchanges that the session may publish to, because the front end checks the final destination instead.
    package var uncheckedExchanges: [ShortString] = []
    /// Nil for a session that the broker opens for itself.
    package var origin: ClientOrigin?
    /// Nil if the audit log already has the request that opened this session.
    package var audit: AmqpAudit?

    package init(user: ShortString = "", virtualHost: ShortString = "/", isTrusted: Bool = false) {
        self.user = user
        self.virtualHost = virtualHost
        self.isTrusted = isTrusted
    }
}

/// The details of a network connection, for reports.
package struct ClientOrigin: Sendable {
    let protocolName: String
    let peer: SocketAddress
    let local: SocketAddress
    let isEncrypted: Bool
    let mechanism: ShortString
    let heartbeatSeconds: Int
    let maxFrameSize: Int
    let properties: FieldTable
    let connectedAt: Timestamp
    let traffic: SocketTraffic

    package init(
        protocolName: String, peer: SocketAddress, local: SocketAddress, isEncrypted: Bool, mechanism: ShortString,
        heartbeatSeconds: Int, maxFrameSize: Int, properties: FieldTable, connectedAt: Timestamp, traffic: SocketTraffic
    ) {
        self.protocolName = protocolName
        self.peer = peer
        self.local = local
        self.isEncrypted = isEncrypted
        self.mechanism = mechanism
        self.heartbeatSeconds = heartbeatSeconds
        self.maxFrameSize = maxFrameSize
        self.properties = properties
        self.connectedAt = connectedAt
        self.traffic = traffic
    }
}

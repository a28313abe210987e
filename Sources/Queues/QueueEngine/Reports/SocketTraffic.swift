// The bytes that an AMQP connection has received and sent, excluding TLS overhead.

import AmqpEncoding
package import Basics
import Synchronization

/// Thread-safe.
package final class SocketTraffic: Sendable {
    private let meters = Mutex((received: Meter(), sent: Meter()))

    package init() {}

    package func countReceived(_ count: Int, at now: Instant) { meters.withLock { $0.received.add(count, at: now) } }
    package func countSent(_ count: Int, at now: Instant) { meters.withLock { $0.sent.add(count, at: now) } }

    /// The totals and rates under RabbitMQ's field names.
    func fields(at now: Instant) -> FieldTable {
        let (received, sent) = meters.withLock { $0 }
        return received.fields("recv_oct", at: now) + sent.fields("send_oct", at: now)
    }
}

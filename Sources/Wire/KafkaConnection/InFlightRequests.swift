// Tracks a connection's requests that are awaiting responses.
//
// Brokers respond in request order, so a response whose correlation ID does not match the oldest request is a protocol
// violation.

import Basics
import Bytes
import KafkaProtocol

/// Receives a response frame or an error, along with the request's API version.
typealias ResponseHandler = (Result<ByteSlice, ChannelError>, _ version: Int16) -> Void

/// In-flight requests in send order.
struct InFlightRequests {
    struct Entry {
        var correlationId: Int32
        var apiKey: ApiKey
        var version: Int16
        var deadline: Instant
        /// The request times out if no bytes arrive by this time. Nil if there is no idle timeout.
        var idleDeadline: Instant?
        var idleTimeout: Duration?
        var handler: ResponseHandler

        /// When the request times out.
        var effectiveDeadline: Instant { min(deadline, idleDeadline ?? .distantFuture) }
    }

    private var entries: [Entry] = []
    private var nextCorrelationId: Int32 = 0

    var count: Int { entries.count }
    var oldestApiKey: ApiKey? { entries.first?.apiKey }
    var nextDeadline: Instant? { entries.lazy.map(\.effectiveDeadline).min() }

    /// Returns the next correlation ID. The caller passes it to `add` if the request expects a response.
    mutating func makeCorrelationId() -> Int32 {
        defer { nextCorrelationId = nextCorrelationId == .max ? 0 : nextCorrelationId + 1 }
        return nextCorrelationId
    }

    /// Adds a request. `idleTimeout`, measured from `now`, is the maximum time without receiving bytes.
    mutating func add(
        _ apiKey: ApiKey, version: Int16, correlationId: Int32, deadline: Instant, idleTimeout: Duration? = nil,
        now: Instant = .distantFuture, handler: @escaping ResponseHandler
    ) {
        entries.append(
            Entry(
                correlationId: correlationId, apiKey: apiKey, version: version, deadline: deadline,
                idleDeadline: idleTimeout.map { now + $0 }, idleTimeout: idleTimeout, handler: handler))
    }

    /// Resets each request's idle deadline.
    mutating func recordReceived(at now: Instant) {
        for index in entries.indices {
            if let idleTimeout = entries[index].idleTimeout { entries[index].idleDeadline = now + idleTimeout }
        }
    }

    /// Removes the oldest request if it has this correlation id. Returns nil otherwise.
    mutating func remove(_ correlationId: Int32) -> Entry? {
        guard let first = entries.first, first.correlationId == correlationId else { return nil }
        return entries.removeFirst()
    }

    /// Removes and returns the oldest request that has timed out.
    mutating func removeOverdue(at now: Instant) -> Entry? {
        guard let index = entries.firstIndex(where: { $0.effectiveDeadline <= now }) else { return nil }
        return entries.remove(at: index)
    }

    /// Removes all requests, oldest first.
    mutating func removeAll() -> [Entry] {
        defer { entries = [] }
        return entries
    }
}

// The requests of one connection that have no response yet, as a plain value.
//
// A broker responds in the order of the requests. A response whose correlation id is not that of the oldest request is
// a violation of the protocol.

import Basics
import Bytes
import KafkaProtocol

/// Gets the frame of a response and its version, or an error.
typealias ResponseHandler = (Result<ByteSlice, ChannelError>, _ version: Int16) -> Void

/// Requests in flight in the order of sending.
struct InFlightRequests {
    struct Entry {
        var correlationId: Int32
        var apiKey: ApiKey
        var version: Int16
        var deadline: Instant
        /// The request fails when the peer sends no bytes until then. Nil if only the deadline counts.
        var idleDeadline: Instant?
        var idleTimeout: Duration?
        var handler: ResponseHandler

        /// The instant when the request fails.
        var end: Instant { min(deadline, idleDeadline ?? .distantFuture) }
    }

    private var entries: [Entry] = []
    private var nextCorrelationId: Int32 = 0

    var count: Int { entries.count }
    var oldestKey: ApiKey? { entries.first?.apiKey }
    var nextDeadline: Instant? { entries.lazy.map(\.end).min() }

    /// Returns the id for the next request. The caller passes it to `add` if the request has a response.
    mutating func makeCorrelationId() -> Int32 {
        defer { nextCorrelationId = nextCorrelationId == .max ? 0 : nextCorrelationId + 1 }
        return nextCorrelationId
    }

    /// Adds a request. `idleTimeout` is the time, from `now` on, in which the peer must send some bytes.
    mutating func add(
        _ apiKey: ApiKey, version: Int16, correlationId: Int32, deadline: Instant, idleTimeout: Duration? = nil,
        now: Instant = .distantFuture, handler: @escaping ResponseHandler
    ) {
        entries.append(
            Entry(
                correlationId: correlationId, apiKey: apiKey, version: version, deadline: deadline,
                idleDeadline: idleTimeout.map { now + $0 }, idleTimeout: idleTimeout, handler: handler))
    }

    /// Extends the time of each request after bytes have arrived.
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

    /// Removes the oldest request whose time has run out.
    mutating func removeOverdue(at now: Instant) -> Entry? {
        guard let index = entries.firstIndex(where: { $0.end <= now }) else { return nil }
        return entries.remove(at: index)
    }

    /// Removes all requests, oldest first.
    mutating func removeAll() -> [Entry] {
        defer { entries = [] }
        return entries
    }
}

// The requests of one connection that wait or are in flight, and which of them may be in flight together.
//
// Kafka handles one request of a connection at a time, so that each sees what the earlier ones did. This broker handles requests
// of some kinds together where the responses cannot show the difference. Every other request begins when all earlier ones have
// their responses.

import Basics
import Bytes
import WireProtocol

/// The requests of one connection without a response.
struct RequestQueue {
    /// Waiting requests in the order in which they arrived; those before `head` have begun.
    private var frames: [(frame: ByteSlice, arrivedAt: Instant)] = []
    private var head = 0
    /// Bytes of the waiting requests.
    private(set) var waitingByteCount = 0
    /// Ordered requests in flight. All have the same concurrency; `key` is the API of the last one.
    private var orderedCount = 0
    private var key: ApiKey?
    private var concurrency = Api.Concurrency.nothing
    private var unorderedCount = 0

    var hasWaiting: Bool { head < frames.count }
    /// Whether no request waits or is in flight.
    var isEmpty: Bool { !hasWaiting && orderedCount == 0 && unorderedCount == 0 }

    /// Adds a request that has to wait.
    mutating func append(_ frame: ByteSlice, arrivedAt: Instant) {
        frames.append((frame, arrivedAt))
        waitingByteCount += frame.count
    }

    /// Removes and returns the oldest waiting request; nil if there is none, or if it may not begin yet.
    mutating func next(_ server: Server) -> (frame: ByteSlice, arrivedAt: Instant)? {
        guard hasWaiting, admits(frames[head].frame, server) else { return nil }
        let (frame, arrivedAt) = frames[head]
        // The array must not keep the memory of requests that have begun.
        frames[head].frame = .empty
        head += 1
        waitingByteCount -= frame.count
        if head == frames.count { (frames, head) = ([], 0) }
        return (frame, arrivedAt)
    }

    /// Whether the request in `frame` may begin now. A frame with an unknown API may: the connection closes at it.
    func admits(_ frame: ByteSlice, _ server: Server) -> Bool {
        guard orderedCount > 0, frame.count >= 2, let next = ApiKey(rawValue: frame.load(Int16.self, at: 0)) else { return true }
        switch server.apis.traits(of: next).concurrency {
        case .nothing: return false
        case .sameApi: return next == key
        case .membership: return concurrency == .membership
        case .anything: return true
        }
    }

    /// A request of the API `started` is in flight from now on.
    mutating func start(_ started: ApiKey, _ concurrency: Api.Concurrency) {
        if concurrency == .anything {
            unorderedCount += 1
        } else {
            orderedCount += 1
            (key, self.concurrency) = (started, concurrency)
        }
    }

    /// A request has its response.
    mutating func finish(_ concurrency: Api.Concurrency) {
        if concurrency == .anything { unorderedCount -= 1 } else { orderedCount -= 1 }
    }
}

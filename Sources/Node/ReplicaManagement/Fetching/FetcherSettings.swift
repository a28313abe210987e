// The node's settings for fetches from leaders. A fetch can follow each record, so that they are read from the
// configuration once.

import Basics
import Configuration

struct FetcherSettings {
    /// Delay of the next fetch after an error.
    let backoff: Duration
    let timeout: Duration
    /// A live leader begins to respond soon after the maximum wait of a fetch; a large response takes longer to arrive.
    let idleTimeout: Duration
    /// At least 1: the leader responds to 0 at once, and the fetcher would never rest.
    let waitMaxMilliseconds: Int32
    let minBytes: Int32
    let maxResponseBytes: Int
    let maxPartitionBytes: Int32

    init(_ node: NodeConfiguration) {
        func milliseconds(_ key: String) -> Duration { .milliseconds(Int64(node.int(key))) }
        backoff = milliseconds("replica.fetch.backoff.ms")
        timeout = milliseconds("replica.socket.timeout.ms")
        idleTimeout = milliseconds("replica.fetch.wait.max.ms") + .seconds(10)
        waitMaxMilliseconds = Int32(clamping: max(1, node.int("replica.fetch.wait.max.ms")))
        minBytes = Int32(clamping: max(1, node.int("replica.fetch.min.bytes")))
        maxResponseBytes = node.int("replica.fetch.response.max.bytes")
        maxPartitionBytes = Int32(clamping: node.int("replica.fetch.max.bytes"))
    }
}

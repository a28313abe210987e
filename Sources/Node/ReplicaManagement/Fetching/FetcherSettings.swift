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
        func milliseconds(_ key: Setting<Int>) -> Duration { .milliseconds(node[key]) }
        backoff = milliseconds(BrokerKeys.replicaFetchBackoffMs)
        timeout = milliseconds(BrokerKeys.replicaSocketTimeoutMs)
        idleTimeout = milliseconds(BrokerKeys.replicaFetchWaitMaxMs) + .seconds(10)
        waitMaxMilliseconds = Int32(clamping: max(1, node[BrokerKeys.replicaFetchWaitMaxMs]))
        minBytes = Int32(clamping: max(1, node[BrokerKeys.replicaFetchMinBytes]))
        maxResponseBytes = node[BrokerKeys.replicaFetchResponseMaxBytes]
        maxPartitionBytes = Int32(clamping: node[BrokerKeys.replicaFetchMaxBytes])
    }
}

// Replica fetcher settings. They are read from the configuration once, because a follower may send a fetch for every
// record.

import Basics
import Configuration

struct FetcherSettings {
    /// Delay before the next fetch after an error.
    let backoff: Duration
    let timeout: Duration
    /// Detects a dead leader sooner than `timeout`. A live leader starts responding shortly after the fetch's maximum
    /// wait, even though a large response can take much longer to arrive in full.
    let idleTimeout: Duration
    /// At least 1. With 0 the leader would respond immediately and the fetcher would spin.
    let maxWaitMilliseconds: Int32
    let minBytes: Int32
    let maxResponseBytes: Int
    let maxPartitionBytes: Int32

    init(_ node: NodeConfiguration) {
        func milliseconds(_ key: Setting<Int>) -> Duration { .milliseconds(node[key]) }
        backoff = milliseconds(BrokerKeys.replicaFetchBackoffMs)
        timeout = milliseconds(BrokerKeys.replicaSocketTimeoutMs)
        idleTimeout = milliseconds(BrokerKeys.replicaFetchWaitMaxMs) + .seconds(10)
        maxWaitMilliseconds = Int32(clamping: max(1, node[BrokerKeys.replicaFetchWaitMaxMs]))
        minBytes = Int32(clamping: max(1, node[BrokerKeys.replicaFetchMinBytes]))
        maxResponseBytes = node[BrokerKeys.replicaFetchResponseMaxBytes]
        maxPartitionBytes = Int32(clamping: node[BrokerKeys.replicaFetchMaxBytes])
    }
}

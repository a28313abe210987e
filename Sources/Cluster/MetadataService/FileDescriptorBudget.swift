// Divides up the process's file descriptor limit. Each partition keeps its active segment open, and sealed segments
// have their own budget (`SegmentHandles`). Connections may use the rest, minus a reserve for checkpoints, directory
// syncs and inter-node connections.

package import Environment

extension OpenFiles {
    /// Descriptors reserved for client connections; new replicas may not use them.
    private var clientReserve: Int { limit / 8 }
    /// Descriptors reserved for the node's internal use; client connections may not use them.
    private var internalReserve: Int { min(max(limit / 16, 24), 1024) }

    package var hasCapacityForClients: Bool { count < limit - internalReserve }
    package var hasCapacityForReplicas: Bool { count < limit - internalReserve - clientReserve }

    /// Returns the node's replica capacity, including the `open` replicas. Three eighths of the descriptors are always
    /// reserved for sealed segments and clients.
    package func replicaLimit(open: Int) -> Int {
        min(limit / 8 * 5, open + max(0, limit - count - clientReserve - internalReserve))
    }
}

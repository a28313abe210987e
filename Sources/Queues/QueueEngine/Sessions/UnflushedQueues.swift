// The queues that a channel has sent acknowledgements or cancels to since its last flush.

import Basics

struct UnflushedQueues {
    private static let minPruneCount = 1024

    private var proxies: [Uuid: QueueProxy] = [:]
    /// Saves the lookup while a channel uses one queue.
    private var last: QueueProxy?
    /// Deleted queues are dropped at this count, because a channel may never flush.
    private var pruneCount = UnflushedQueues.minPruneCount

    mutating func insert(_ proxy: QueueProxy) {
        guard proxy !== last else { return }
        last = proxy
        proxies[proxy.queue.id] = proxy
        guard proxies.count > pruneCount else { return }
        proxies = proxies.filter { !$0.value.isDeleted }
        pruneCount = max(UnflushedQueues.minPruneCount, 2 * proxies.count)
    }

    /// Removes all queues, and returns those that still exist, in the order of their IDs.
    mutating func take() -> [QueueProxy] {
        last = nil
        return exchange(&proxies, with: [:]).sorted { $0.key < $1.key }.map(\.value).filter { !$0.isDeleted }
    }
}

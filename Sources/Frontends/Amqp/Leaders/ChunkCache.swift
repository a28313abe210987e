// Limits the memory that all `QueueLog`s use for cached chunks and for reads in progress. The size of a batch is unknown
// until it is read, so each read on the thread pool reserves enough for a large one.
//
// Owner: the queue loop.

import Basics
import Environment
import MetadataService

final class ChunkCache {
    private static let bytesPerRead = 16 << 20

    private unowned let engine: AmqpEngine
    private let memory: MemoryBudget
    private let maxBytes: Int
    /// The logs that have used their caches in the last second, in eviction order.
    private var logs: Deque<QueueLog> = []
    private var waitingReads: Deque<() -> Void> = []
    private var readCount = 0
    var cachedBytes = 0 {
        didSet { memory.reserve(cachedBytes - oldValue, for: .reads) }
    }

    init(_ engine: AmqpEngine) {
        self.engine = engine
        memory = engine.node.memory
        maxBytes = min(32 << 20, memory.limit(of: .reads) / 2)
    }

    var logCount: Int { logs.count }

    /// Registers a log that has cached a chunk, and makes room by evicting other logs' chunks. Its own stay even if they
    /// exceed the limit, because reading a huge batch again for each of its messages would be far too slow.
    func didCache(in log: QueueLog) {
        if !exchange(&log.isInCache, with: true) {
            if logs.isEmpty { engine.after(.seconds(1), action: evictUnused) }
            logs.append(log)
        }
        for _ in 0..<logs.count {
            guard cachedBytes > maxBytes, let oldest = logs.popFirst() else { return }
            if oldest !== log { oldest.evictAll() }
            logs.append(oldest)
        }
    }

    private func evictUnused() {
        for log in logs where !exchange(&log.wasUsed, with: false) {
            log.evictAll()
            log.isInCache = false
        }
        logs.removeAll { !$0.isInCache }
        if !logs.isEmpty { engine.after(.seconds(1), action: evictUnused) }
    }

    /// Runs `start` when memory is available. `finishRead` must follow.
    func beginRead(_ start: @escaping () -> Void) {
        waitingReads.append(start)
        startReads()
    }

    func finishRead() {
        readCount -= 1
        memory.release(ChunkCache.bytesPerRead, for: .reads)
        startReads()
    }

    private func startReads() {
        while readCount == 0 || memory.allows(ChunkCache.bytesPerRead, for: .reads), let start = waitingReads.popFirst()
        {
            readCount += 1
            memory.reserve(ChunkCache.bytesPerRead, for: .reads)
            start()
        }
    }

    func close() {
        logs = []
        waitingReads = []
    }
}

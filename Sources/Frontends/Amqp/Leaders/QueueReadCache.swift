// Limits the memory that all `QueueLog`s use for cached chunks and for reads in progress.
//
// The size of a batch is unknown until it is read. A read on the thread pool therefore starts with a small allowance,
// and is repeated with a large one if that is not enough. The two kinds wait separately, so that queues with large
// messages do not delay the others.
//
// Owner: the queue loop.

import Basics
import Environment
import MetadataService

final class QueueReadCache {
    /// The raw value is the memory that a read reserves.
    enum ReadSize: Int {
        case small = 524_288
        case large = 16_777_216

        /// This many reads may run even if the budget is spent.
        fileprivate var guaranteedCount: Int { self == .small ? 8 : 1 }
    }

    private struct Reads {
        var waiting: Deque<() -> Void> = []
        var runningCount = 0
    }

    private unowned let engine: AmqpEngine
    private let memory: MemoryBudget
    /// The logs that have used their caches in the last second, in eviction order.
    private var logs: Deque<QueueLog> = []
    private var reads: [ReadSize: Reads] = [:]
    var cachedBytes = 0 {
        didSet { memory.reserve(cachedBytes - oldValue, for: .reads) }
    }

    init(_ engine: AmqpEngine) {
        self.engine = engine
        memory = engine.node.memory
    }

    private var maxBytes: Int { min(32 << 20, memory.limit(of: .reads) / 2) }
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
    func beginRead(_ size: ReadSize, start: @escaping () -> Void) {
        reads[size, default: Reads()].waiting.append(start)
        startReads(size)
    }

    func finishRead(_ size: ReadSize) {
        reads[size]?.runningCount -= 1
        memory.release(size.rawValue, for: .reads)
        startReads(size)
    }

    private func startReads(_ size: ReadSize) {
        while reads[size]?.runningCount ?? 0 < size.guaranteedCount || memory.allows(size.rawValue, for: .reads),
            let start = reads[size]?.waiting.popFirst()
        {
            reads[size]?.runningCount += 1
            memory.reserve(size.rawValue, for: .reads)
            start()
        }
    }

    func close() {
        logs = []
        reads = [:]
    }
}

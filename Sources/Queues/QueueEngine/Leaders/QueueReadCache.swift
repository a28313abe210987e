// Limits the memory that one event loop's `QueueLog`s use for cached chunks and for reads in progress.
//
// Small and large reads on the thread pool wait separately, so that queues with large messages do not delay the others.
//
// Owner: the engine's event loop.

import Synchronization
import Basics
import DataPath
import Environment
import MetadataService

final class QueueReadCache {
    typealias ReadSize = RecordChunk.ReadSize

    private unowned let engine: LoopEngine
    private let memory: MemoryBudget
    /// The logs that have used their caches in the last second, in eviction order.
    private var logs: Deque<QueueLog> = []
    private var waitingReads: [ReadSize: Deque<() -> Void>] = [:]
    /// Reads that finish on other loops are noticed only by polling.
    private lazy var timer = EarliestTimer(on: engine.loop) { [weak self] in
        self?.startReads(.small)
        self?.startReads(.large)
    }
    var cachedBytes = 0 {
        didSet { memory.reserve(cachedBytes - oldValue, for: .reads) }
    }

    init(_ engine: LoopEngine) {
        self.engine = engine
        memory = engine.node.memory
    }

    private var maxBytes: Int { min(32 << 20, memory.limit(of: .reads) / 2) / engine.loopCount }
    var logCount: Int { logs.count }

    /// Registers a log that has cached a chunk, and makes room by evicting other logs' chunks. Its own stay even if they
    /// exceed the limit, because reading a huge batch again for each of its messages would be far too slow.
    func didCache(in log: QueueLog) {
        if !log.isInCache {
            log.isInCache = true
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
        for log in logs where !log.wasUsed {
            log.evictAll()
            log.isInCache = false
        }
        logs.removeAll { !$0.isInCache }
        for log in logs { log.wasUsed = false }
        if !logs.isEmpty { engine.after(.seconds(1), action: evictUnused) }
    }

    /// Runs `start` when memory is available. `finishRead` must follow.
    func beginRead(_ size: ReadSize, of queueId: Uuid, start: @escaping () -> Void) {
        waitingReads[size, default: []].append { [self] in
            if size == .large { makeRoom(forLargeReadOf: queueId, then: start) } else { start() }
        }
        startReads(size)
    }

    func finishRead(_ size: ReadSize) {
        addRunning(-1, size: size)
        memory.release(size.rawValue, for: .reads)
        startReads(size)
        if size == .large { wakeNextLoop() }
    }

    private func startReads(_ size: ReadSize) {
        while waitingReads[size]?.isEmpty == false {
            guard size == .small || takeTurn() else { return timer.set(engine.loop.now + MemoryBudget.retryDelay) }
            guard addRunning(1, size: size) <= size.guaranteedCount || memory.allows(size.rawValue, for: .reads) else {
                addRunning(-1, size: size)
                return timer.set(engine.loop.now + MemoryBudget.retryDelay)
            }
            memory.reserve(size.rawValue, for: .reads)
            if size == .large { endTurn() }
            waitingReads[size]?.popFirst()?()
        }
    }

    /// Returns the number of reads of this size that are then running on the broker.
    @discardableResult
    private func addRunning(_ count: Int, size: ReadSize) -> Int {
        switch size {
        case .small: engine.shared.smallReadCount.add(count, ordering: .relaxed).newValue
        case .large: engine.shared.largeReadCount.add(count, ordering: .relaxed).newValue
        }
    }

    func close() {
        logs = []
        waitingReads = [:]
        timer.cancel()
        endTurn()
    }

    // MARK: Large reads

    /// Joins the line of loops, and returns whether this one is first. Without turns, the loop that finishes a read would
    /// always start the next one.
    private func takeTurn() -> Bool {
        let index = engine.loopIndex
        return engine.shared.loopsAwaitingLargeRead.withLock { loops in
            if !loops.contains(index) { loops.append(index) }
            return loops.first == index
        }
    }

    private func endTurn() {
        let index = engine.loopIndex
        engine.shared.loopsAwaitingLargeRead.withLock { loops in loops.removeAll { $0 == index } }
        wakeNextLoop()
    }

    private func wakeNextLoop() {
        guard let next = engine.shared.loopsAwaitingLargeRead.withLock({ $0.first }), next != engine.loopIndex else {
            return
        }
        engine.run(on: next) { $0.leaders.readCache.startReads(.large) }
    }

    /// Every loop may keep one log's chunks beyond its limit. When memory is short, huge messages must go before the
    /// next one is read, or the excess would grow with the number of loops.
    private func makeRoom(forLargeReadOf queueId: Uuid, then start: @escaping () -> Void) {
        let otherBytes = memory.usedBytes(of: .reads) - ReadSize.large.rawValue
        guard otherBytes > memory.limit(of: .reads) / 2 else { return start() }
        // The previous read's completion holds its chunk until it returns.
        engine.after(.zero) { [engine] in
            engine.gatherFromAllLoops({ $0.leaders.readCache.evictHugeMessages(except: queueId) }) { _ in start() }
        }
    }

    private func evictHugeMessages(except queueId: Uuid) {
        for log in logs where cachedBytes > maxBytes && log.queue.id != queueId { log.evictSingleMessages() }
    }
}

extension RecordChunk.ReadSize {
    /// This many reads may run on the broker even if the budget is spent.
    fileprivate var guaranteedCount: Int { self == .small ? 8 : 1 }
}

// How handlers take memory and event-loop time from `ManagementScheduler`. A handler reserves an estimate before it
// starts, and then reports its actual use. A step is skipped if the request has already failed.

import DataPath
import Environment
import MetadataService
import QueueEngine

extension ApiCall {
    /// Rows built per event-loop iteration.
    static let rowsPerStep = 128

    /// Runs `step` once `byteCount` more bytes are reserved. Responds with status 503 after `timeout`.
    func reserve(_ byteCount: Int, timeout: Duration = .seconds(20), then step: @escaping () throws -> Void) {
        engine.management.reserve(byteCount, for: memory, timeout: timeout) { [self] isGranted in
            attempt { if isGranted { try step() } else { throw outOfMemory() } }
        }
    }

    /// Accounts for allocated memory. Throws if a read-only request has outgrown its reservation while management
    /// requests hold twice their share. Other requests have had effects, which their response must report.
    func use(_ byteCount: Int) throws {
        usedBytes += byteCount
        guard usedBytes > memory.byteCount else { return }
        memory.resize(to: usedBytes)
        let budget = engine.node.memory
        if method == "GET", usedBytes > ManagementMemory.smallBytes,
            budget.usedBytes(of: .management) > max(2 * budget.limit(of: .management), 16 << 20)
        {
            throw outOfMemory()
        }
    }

    private func outOfMemory() -> ManagementError {
        engine.logger.warning(
            "connection", message: "management API request refused: not enough memory (martlet.memory.budget.bytes)",
            atMostEvery: .seconds(60))
        return .unavailable(
            """
            the node does not have enough memory for this request: try again, request long lists by page, or raise \
            martlet.memory.budget.bytes
            """)
    }

    /// Runs `step` in a later event-loop iteration.
    func schedule(_ step: @escaping () throws -> Void) { engine.management.schedule { self.attempt(step) } }

    func runOnPool<Value: Sendable>(
        _ work: @escaping @Sendable () throws -> Value, then step: @escaping (Value) throws -> Void
    ) {
        engine.context.runOnPool({ Result(catching: work) }) { result in self.attempt { try step(result.get()) } }
    }

    /// Calls `body` with consecutive parts of `range`, each in its own step. `body` calls `next` when it is done.
    func forEachBatch(
        of range: Range<Int>, size: Int = ApiCall.rowsPerStep,
        body: @escaping (_ batch: Range<Int>, _ next: @escaping () -> Void) throws -> Void,
        completion: @escaping () throws -> Void
    ) {
        guard !range.isEmpty else { return attempt(completion) }
        schedule {
            try body(range.prefix(size)) {
                self.forEachBatch(of: range.dropFirst(size), size: size, body: body, completion: completion)
            }
        }
    }
}

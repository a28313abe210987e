// Validates a produced batch on the thread pool, while the client's later requests wait.
//
// A request is admitted at its compressed size. If its batch must be rewritten and turns out to be large, it waits for
// the memory budget, and is then validated again. If the request times out first, its connection is closed: after an
// error response, the client's later batches would overtake the retry.
//
// Owner: the event loop of the client's connection.

import Basics
import Bytes
import Configuration
import Environment
import MetadataService
import Partitions
import Records
import ReplicaManagement

struct DeferredValidation {
    typealias Outcome = Result<RecordBatch, InvalidBatchError>

    /// The least that one request may expand without a reservation. Clients' default requests are smaller.
    private static let unreservedBytes = 2 << 20
    /// `DelaySplit` accepts this much on any node.
    private static let alwaysAllowedBytes = DelayedBatch.maxBytes / 4
    /// The decompression buffer grows by doubling, and is then copied into the new batch.
    private static let copiesPerRewrite = 3
    private static let stallCheckInterval = Duration.milliseconds(250)

    let context: LoopContext
    let caller: any Caller
    let replica: Partition
    let bytes: ByteSlice?
    /// The number of batches in the request.
    let batchCount: Int
    /// When the request times out. Nil for acks=0, which is never retried.
    let deadline: Instant?

    /// The outcome is nil after a timeout. The caller must keep the grant until the batch is written.
    func start(_ validator: ProduceBatchValidator, completion: @escaping (Outcome?, MemoryGrant?) -> Void) {
        let budget = context.node.memory.limit
        let maxBytes = max(
            DeferredValidation.alwaysAllowedBytes, validator.topic.configuration.maxMessageBytes,
            budget / DeferredValidation.copiesPerRewrite)
        var unreserved = validator
        unreserved.maxRewriteBytes = max(DeferredValidation.unreservedBytes, budget / 64) / batchCount
        run(unreserved) { outcome in
            guard case .failure(let error) = outcome, let size = error.rewriteBytes, size <= maxBytes else {
                return completion(outcome, nil)
            }
            caller.pauseConnection()
            reserve(DeferredValidation.copiesPerRewrite * size) { grant in
                guard let grant else {
                    caller.closeConnection(timeoutReason(size: size))
                    return completion(nil, nil)
                }
                run(validator) { outcome in
                    // `DelaySplit` expands a batch again.
                    if case .success(let batch) = outcome, !batch.hasDelay { grant.resize(to: batch.bytes.count) }
                    DeferredValidation.release(grant, onStallOf: replica, context: context)
                    completion(outcome, grant)
                }
                caller.resumeConnection()
            }
        }
    }

    private var isStalled: Bool { context.replicas.local.isStalled(replica) }

    /// Waits until there is memory and the replica's disk is not stalled. The grant is nil after the deadline.
    private func reserve(_ size: Int, completion: @escaping (MemoryGrant?) -> Void) {
        context.memoryGrants.reserve(size, for: .rewrites, until: deadline) { grant in
            guard let grant, isStalled else { return completion(grant) }
            context.memoryGrants.release(grant)
            let retryAt = context.loop.now + DeferredValidation.stallCheckInterval
            if let deadline, deadline < retryAt { return completion(nil) }
            _ = context.loop.schedule(at: retryAt) { reserve(size, completion: completion) }
        }
    }

    /// Keeps a batch that waits for a stalled disk from blocking the rewrites for other disks. The uncounted memory is
    /// bounded, because `reserve` admits no further batches for that disk.
    private static func release(_ grant: MemoryGrant, onStallOf replica: Partition, context: LoopContext) {
        _ = context.loop.schedule(at: context.loop.now + stallCheckInterval) { [weak grant] in
            guard let grant else { return }
            guard !context.replicas.local.isStalled(replica) else { return context.memoryGrants.release(grant) }
            release(grant, onStallOf: replica, context: context)
        }
    }

    private func timeoutReason(size: Int) -> String {
        guard !isStalled else { return "a produce request timed out waiting for the stalled disk of \(replica.id)" }
        return """
            a produce request timed out waiting for memory to decompress \(size) bytes; send smaller batches, or raise \
            martlet.memory.budget.bytes
            """
    }

    private func run(_ validator: ProduceBatchValidator, completion: @escaping (Outcome) -> Void) {
        caller.runOnPoolInOrder(
            { [bytes] in Result { () throws(InvalidBatchError) in try validator.validate(bytes) } },
            completion: completion)
    }
}

// Reserves memory before the thread pool decodes a share partition's records. After a start, thousands of queues may
// have records to expire or dead-letter at once.

import Basics
import DataPath
import Environment
import Log
import Partitions
import Records

extension SharePartitionLeader {
    /// Reserves memory for `copies` copies of a read of up to `maxBytes` at `offset`, and then calls `start`, unless
    /// the share partition has closed. A read includes its first batch whatever the size, so that size is looked up
    /// first.
    func reserveMemory(
        forReadAt offset: Offset, maxBytes: Int, copies: Int = 1, use: MemoryBudget.Use,
        start: @escaping (MemoryGrant) -> Void
    ) {
        let log = replica.log
        // Errors are ignored, because the read itself reports them.
        let firstHeader = { @Sendable (access: DiskAccess) -> BatchHeader? in
            try? log.batches(
                from: max(offset, log.startOffset), limit: log.endOffset, maxRecords: 1, maxBytes: 1, access: access
            )
            .first?.header
        }
        let reserve = { [self] (first: BatchHeader?) in
            let readBytes = max(first?.byteCount ?? 0, first?.compressionId == 0 ? min(maxBytes, log.size) : maxBytes)
            let decodedBytes = Int(max(0, first?.recordCount ?? 0)) * MemoryLayout<RecordTraits>.stride
            context.memoryGrants.reserve(copies * readBytes + decodedBytes, for: use) { [self] grant in
                if isClosed { context.memoryGrants.release(grant) } else { start(grant) }
            }
        }
        if let first = firstHeader(.memoryOnly) { return reserve(first) }
        runOnPool(for: .reads, { firstHeader(.mayBlock) }, completion: reserve)
    }

    /// Runs `work`, which decodes records from `offset` on with a `TraitReader`, on the pool once there is memory for
    /// it.
    func runTraitRead<Value: Sendable>(
        at offset: Offset, work: @escaping @Sendable () -> Value, completion: @escaping (Value) -> Void
    ) {
        reserveMemory(forReadAt: offset, maxBytes: TraitReader.maxBytes, use: .reads) { [self] grant in
            runOnPool(for: .queueScans, work) { [self] value in
                context.memoryGrants.release(grant)
                completion(value)
            }
        }
    }
}

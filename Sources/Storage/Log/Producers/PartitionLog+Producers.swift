// Removes idle producers from a log, by expiry or eviction, and charges the rest to the memory budget.
//
// Appends take the `writer` lock on event loops, so removals hold it only for a bounded number of producers at a time.

package import Basics
import Synchronization

extension PartitionLog {
    fileprivate static let producersPerStep = 512

    /// Expires producers that have been idle for `limit`. Visits every producer, so it belongs on the thread pool.
    package func expireProducers(at now: Timestamp, after limit: Duration) {
        var next: Int64? = .min
        while let first = next {
            next = writer.withLock { writer in
                defer { writer.chargeProducers() }
                return writer.producers.expire(
                    at: now, after: limit, from: first, maxCount: PartitionLog.producersPerStep)
            }
        }
        writer.withLock { $0.permits.expire(at: now, after: limit) }
    }

    /// Updates the log's charge after its producer state has changed, and evicts producers if necessary.
    func enforceProducerLimit() {
        let memory = writer.withLock { writer -> ProducerMemory? in
            let hasGrown = writer.chargeProducers()
            return hasGrown ? writer.producerCharge?.memory : nil
        }
        memory?.enforceLimit()
    }

    /// The limit for rebuilding this log's producer state; nil if the log is not charged to a budget.
    func makeProducerReplayLimit() -> ProducerReplayLimit? {
        writer.withLock { $0.producerCharge.map { ProducerReplayLimit($0.memory) } }
    }
}

extension PartitionLog.Writer {
    /// Evicts the producers in `ids`, except those that have written since they were selected. Returns their number.
    func evictProducers(_ ids: [Int64], upTo cutoff: ProducerRecency) -> Int {
        var count = 0
        for start in stride(from: 0, to: ids.count, by: PartitionLog.producersPerStep) {
            withLock { writer in
                count += writer.producers.evict(ids[start...].prefix(PartitionLog.producersPerStep), upTo: cutoff)
                writer.chargeProducers()
            }
        }
        return count
    }

    /// Frees the producer state, and its charge, when the log is gone.
    func releaseProducers() {
        withLock { writer in
            writer.producers = ProducerStates()
            writer.replacedProducers = []
            writer.pendingSnapshots = []
            writer.producerCharge = nil
        }
    }
}

extension PartitionLog.WriterState {
    /// Returns whether the charge has grown.
    @discardableResult
    func chargeProducers() -> Bool { producerCharge?.update(to: producers.chargedBytes) ?? false }
}

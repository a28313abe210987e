// Selects the longest-idle producers of one or more logs for eviction.
//
// The selection works on copies of the logs' states, so it holds no lock. Producers in an open transaction are never
// selected. Neither are a log's most recent producers, so that many short-lived producers on one topic cannot displace
// the few that write to another topic or to a queue.

import Basics

/// The position of a producer in the eviction order. The lowest is evicted first.
struct ProducerRecency: Comparable, Sendable {
    /// See `ProducerStates.Producer.lastUse`.
    var lastUse: Int64
    var lastOffset: Offset

    init(_ producer: ProducerStates.Producer) {
        lastUse = producer.lastUse
        lastOffset = producer.batches.last?.lastOffset ?? .none
    }

    /// Nil if the producer's last batch predates this process.
    var instant: Instant? { lastUse < 0 ? nil : Instant(nanoseconds: lastUse) }

    static func < (left: ProducerRecency, right: ProducerRecency) -> Bool {
        left.lastUse == right.lastUse ? left.lastOffset < right.lastOffset : left.lastUse < right.lastUse
    }
}

struct ProducerEviction {
    /// The cutoff is estimated from a sample of at least this many producers, which avoids sorting them all.
    private static let sampleCount = 1024

    /// The recency of the most recent producer that is evicted.
    let cutoff: ProducerRecency
    /// The producers to evict from each log, in descending order, which is the cheapest to remove.
    let ids: [[Int64]]

    /// Selects producers that occupy about `bytes`. Returns nil if no producer can be evicted.
    init?(freeing bytes: Int, from logs: [ProducerStates]) {
        let candidates = logs.map(Candidates.init)
        let step = max(1, candidates.reduce(0) { $0 + $1.count } / ProducerEviction.sampleCount)
        var sample: [(recency: ProducerRecency, bytes: Int)] = []
        var position = 0
        for log in candidates {
            log.visit { _, producer in
                if position.isMultiple(of: step) { sample.append((ProducerRecency(producer), producer.byteCount)) }
                position += 1
            }
        }
        sample.sort { $0.recency < $1.recency }
        var freed = 0
        var last: ProducerRecency?
        for entry in sample where freed < bytes {
            freed += entry.bytes * step
            last = entry.recency
        }
        guard let cutoff = last else { return nil }
        self.cutoff = cutoff
        ids = candidates.map { log in
            var ids: [Int64] = []
            log.visit { id, producer in
                if ProducerRecency(producer) <= cutoff { ids.append(id) }
            }
            return ids.reversed()
        }
    }

    /// The producers of one log that may be evicted.
    private struct Candidates {
        private let states: ProducerStates
        /// The most recent producer that is not protected; nil if all are.
        private let newest: ProducerRecency?
        /// The number of candidates.
        let count: Int

        init(_ states: ProducerStates) {
            var recent = Heap<ProducerRecency>()
            var idleCount = 0
            for (_, producer) in states.producers where producer.transactionStart == .none {
                idleCount += 1
                recent.insert(ProducerRecency(producer))
                if recent.count > ProducerStates.protectedCount + 1 { _ = recent.minPop() }
            }
            self.states = states
            newest = idleCount > ProducerStates.protectedCount ? recent.min : nil
            count = max(0, idleCount - ProducerStates.protectedCount)
        }

        func visit(_ body: (Int64, ProducerStates.Producer) -> Void) {
            guard let newest else { return }
            for (id, producer) in states.producers where producer.isEvictable(upTo: newest) { body(id, producer) }
        }
    }
}

extension ProducerStates.Producer {
    func isEvictable(upTo cutoff: ProducerRecency) -> Bool {
        transactionStart == .none && ProducerRecency(self) <= cutoff
    }
}

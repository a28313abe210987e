// A queue's consumers in dispatch order, indexed so that a delivery does not visit those whose prefetch is used up.
//
// Invariant: `candidates` has every consumer with prefetch capacity. A search drops the busy consumers that it meets,
// so the queue must call `markChanged` whenever a consumer may have gained capacity.

import Basics

final class ConsumerList: RandomAccessCollection {
    private struct Key: Hashable {
        let broker: ObjectIdentifier
        let id: Int64

        init(_ id: Int64, of broker: AttachedBroker) {
            self.broker = ObjectIdentifier(broker)
            self.id = id
        }
    }

    /// The distance between labels after they are reassigned.
    private static let labelSpacing = 1 << 32

    /// Both arrays are sorted by `LeaderConsumer.label`.
    private var all: [LeaderConsumer] = []
    private var candidates: [LeaderConsumer] = []
    private var byId: [Key: [LeaderConsumer]] = [:]
    /// The consumers whose capacity a search has checked.
    private(set) var visitCount = 0

    var startIndex: Int { 0 }
    var endIndex: Int { all.count }
    subscript(index: Int) -> LeaderConsumer { all[index] }

    func withId(_ id: Int64, of broker: AttachedBroker) -> [LeaderConsumer] { byId[Key(id, of: broker)] ?? [] }

    /// Nil if the consumer has been removed.
    func position(of consumer: LeaderConsumer) -> Int? {
        let index = all.partitionPoint { $0.label >= consumer.label }
        return index < all.count && all[index] === consumer ? index : nil
    }

    /// The position of the first consumer whose priority is below `priority`, if the list is in priority order.
    func endOfPriority(_ priority: Int) -> Int { all.partitionPoint { $0.options.priority < priority } }

    func insert(_ consumer: LeaderConsumer, at index: Int) {
        consumer.label = (index > 0 ? all[index - 1].label : 0) + 1
        all.insert(consumer, at: index)
        if index + 1 < all.count, all[index + 1].label <= consumer.label {
            for (position, other) in all.enumerated() { other.label = (position + 1) * ConsumerList.labelSpacing }
        }
        byId[Key(consumer.options.id, of: consumer.broker), default: []].append(consumer)
        addCandidate(consumer)
    }

    @discardableResult
    func remove(at index: Int) -> LeaderConsumer {
        let consumer = all.remove(at: index)
        if consumer.isCandidate { candidates.remove(at: candidatePosition(of: consumer)) }
        consumer.isCandidate = false
        let key = Key(consumer.options.id, of: consumer.broker)
        if let others = byId.removeValue(forKey: key), others.count > 1 {
            byId[key] = others.filter { $0 !== consumer }
        }
        return consumer
    }

    /// Reports that the consumer has settled messages or changed its prefetch.
    func markChanged(_ id: Int64, of broker: AttachedBroker) {
        for consumer in withId(id, of: broker) { addCandidate(consumer) }
    }

    /// The first position from `start` up to `end` whose consumer has prefetch capacity.
    func firstWithPrefetchCapacity(from start: Int, upTo end: Int) -> Int? {
        guard start < end else { return nil }
        visitCount += 1
        if all[start].isCandidate, all[start].hasPrefetchCapacity { return start }
        let first = candidatePosition(of: all[start])
        var next = first
        while next < candidates.count, !candidates[next].hasPrefetchCapacity {
            candidates[next].isCandidate = false
            next += 1
        }
        visitCount += next - first
        candidates.removeSubrange(first..<next)
        guard first < candidates.count, let index = position(of: candidates[first]), index < end else { return nil }
        return index
    }

    private func addCandidate(_ consumer: LeaderConsumer) {
        guard !consumer.isCandidate, consumer.hasPrefetchCapacity else { return }
        consumer.isCandidate = true
        candidates.insert(consumer, at: candidatePosition(of: consumer))
    }

    private func candidatePosition(of consumer: LeaderConsumer) -> Int {
        candidates.partitionPoint { $0.label >= consumer.label }
    }

    func checkInvariants() {
        precondition(
            all.allSatisfy { $0.isCandidate || !$0.hasPrefetchCapacity }, "a consumer with capacity must be a candidate"
        )
        precondition(
            all.filter(\.isCandidate).elementsEqual(candidates, by: ===), "candidates must be in dispatch order")
    }
}

// The state of the producers of a log (KIP-98): the epoch and the last five batches of each, by which the broker
// recognises duplicates and missing batches; and the transactions that are open, or whose marker is not committed:
// readers of committed records stop before the first of them.

package import Basics
package import Records

/// The producers of one partition, as a plain value.
package struct ProducerStates: Sendable {
    /// The number of batches that are remembered for each producer. A client has no more in flight.
    package static let maxRememberedBatches = 5

    package struct Batch: Hashable, Sendable {
        package var firstSequence: Int32
        package var lastSequence: Int32
        package var lastOffset: Offset
        package var offsetDelta: Int32
        package var timestamp: Timestamp

        package var baseOffset: Offset { lastOffset + -Int64(offsetDelta) }
    }

    package struct Producer: Hashable, Sendable {
        /// The highest epoch of its batches and markers: `record` only raises it.
        package var epoch: Int16
        /// The last batches, in the order of the log: `batches.count <= maxRememberedBatches`.
        package var batches: [Batch] = []
        /// That of the last marker; -1 without one. A leader appends no marker with a lower one.
        package var coordinatorEpoch: Int32 = -1
        /// The first offset of the open transaction, or none.
        package var transactionStart: Offset = .none
        /// Timestamp of the last batch.
        package var lastTimestamp: Timestamp = .none
        /// The time of the first `expire` after the last batch: an active producer with old timestamps does not expire.
        /// Nil if there was no `expire` since, `Timestamp.none` if the last batch is from before the start of this
        /// process.
        package var lastSeen: Timestamp? = Timestamp.none

        /// Whether the log has a batch with this sequence number, or a later one. The numbers wrap, so half of them
        /// count as later.
        func hasPassed(_ sequence: Int32) -> Bool {
            guard sequence >= 0, let last = batches.last?.lastSequence, last >= 0 else { return false }
            return (last &- sequence) & .max <= .max / 2
        }
    }

    /// A transaction with records in the log.
    package struct Transaction: Hashable, Sendable {
        package var producerId: Int64
        package var firstOffset: Offset
        /// The offset of its marker; `Offset.none` while it is open.
        package var lastOffset: Offset = .none
    }

    /// The decision for a batch.
    package enum Verdict: Hashable, Sendable {
        case append
        /// The log has the batch already.
        case duplicate(Batch)
        case outOfOrder
        case fencedEpoch
        /// The transaction marker has an old coordinator epoch.
        case fencedCoordinator
        /// The producer has an open transaction, and the batch does not belong to it.
        case transactionIsOpen
        /// The batch would begin a transaction that its coordinator may not know of.
        case transactionIsUnknown
        /// The queue has reached its limit.
        case noRoom
    }

    package internal(set) var producers: [Int64: Producer] = [:]
    /// Ascending by first offset.
    package private(set) var transactions: [Transaction] = []

    package init() {}

    /// The state after a snapshot was read.
    init(_ producers: [Int64: Producer]) {
        self.producers = producers
        transactions = producers.filter { $0.value.transactionStart != .none }
            .map { Transaction(producerId: $0.key, firstOffset: $0.value.transactionStart) }
            .sorted { $0.firstOffset < $1.firstOffset }
    }

    /// The first offset of the first transaction that is open, or whose marker is not committed; nil if there is none.
    package var firstUnstableOffset: Offset? { transactions.first?.firstOffset }

    /// The time of the last record of the open transaction that is silent for longest; nil if none is open.
    package var oldestOpenTime: Timestamp? {
        producers.values.lazy.filter { $0.transactionStart != .none }.map(\.lastTimestamp).min()
    }

    // MARK: Decisions

    /// Decides whether a batch is appended. Batches of coordinators have no sequence numbers of their own.
    package func verdict(on batch: RecordBatch, from origin: AppendOrigin = .trusted) -> Verdict {
        let header = batch.header
        guard header.hasProducerId, let producer = producers[header.producerId] else { return .append }
        if header.producerEpoch < producer.epoch { return .fencedEpoch }
        if header.isControl { return verdict(onMarker: batch, of: producer, from: origin) }
        if case .waitingLog = origin {
            return producer.batches.last.flatMap { producer.hasPassed(header.baseSequence) ? .duplicate($0) : nil }
                ?? .append
        }
        let hasSequence = if case .coordinator = origin { false } else { header.baseSequence >= 0 }
        if hasSequence, let rejection = rejection(of: header, from: producer) { return rejection }
        return producer.transactionStart != .none && !header.isTransactional ? .transactionIsOpen : .append
    }

    /// In the newer protocol a marker has the next epoch (KIP-1228). With the present one it is a repeated marker,
    /// whose transaction has ended.
    private func verdict(onMarker batch: RecordBatch, of producer: Producer, from origin: AppendOrigin) -> Verdict {
        if case .marker(2...) = origin, batch.header.producerEpoch == producer.epoch, producer.epoch < .max,
            producer.transactionStart != .none
        {
            return .fencedEpoch
        }
        let marker = TransactionMarker(batch)
        return (marker?.coordinatorEpoch ?? .max) < producer.coordinatorEpoch ? .fencedCoordinator : .append
    }

    /// Whether a batch is the next of its producer, so that the log has each sequence number of an epoch once, and in
    /// order. True for a batch that no client has sent or that has no sequence number, and for a producer that is not
    /// known.
    func isInSequence(_ header: BatchHeader, from origin: AppendOrigin) -> Bool {
        guard case .producer = origin, header.hasProducerId, !header.isControl, header.baseSequence >= 0,
            let producer = producers[header.producerId]
        else { return true }
        guard header.producerEpoch == producer.epoch else {
            return header.producerEpoch > producer.epoch && header.baseSequence == 0
        }
        return header.baseSequence
            == max(0, BatchHeader.sequence(producer.batches.last?.lastSequence ?? -1, advancedBy: 1))
    }

    /// Whether a transaction of the producer is open in this epoch.
    func hasOpenTransaction(of producerId: Int64, epoch: Int16) -> Bool {
        guard let producer = producers[producerId] else { return false }
        return producer.transactionStart != .none && producer.epoch == epoch
    }

    private func rejection(of header: BatchHeader, from producer: Producer) -> Verdict? {
        if header.producerEpoch > producer.epoch { return header.baseSequence == 0 ? nil : .outOfOrder }
        let known = producer.batches.last {
            $0.firstSequence == header.baseSequence && $0.lastSequence == header.lastSequence
        }
        if let known { return .duplicate(known) }
        let last = producer.batches.last?.lastSequence ?? -1
        let expected = last < 0 ? 0 : BatchHeader.sequence(last, advancedBy: 1)
        return header.baseSequence == expected ? nil : .outOfOrder
    }

    // MARK: Changes

    /// Records a batch of the log, with its final offset. `isReplay` says that it was there when this process began.
    /// Returns the transaction that the batch aborts.
    @discardableResult
    package mutating func record(_ batch: RecordBatch, isReplay: Bool = false) -> AbortedTransaction? {
        let header = batch.header
        guard header.hasProducerId else { return nil }
        let marker = header.isControl ? TransactionMarker(batch) : nil
        // Compaction has removed the marker.
        guard !header.isControl || marker != nil else { return nil }
        var producer = producers[header.producerId] ?? Producer(epoch: header.producerEpoch)
        if producer.epoch < header.producerEpoch {
            producer.epoch = header.producerEpoch
            producer.batches = []
        }
        producer.lastTimestamp = header.maxTimestamp
        producer.lastSeen = isReplay ? Timestamp.none : nil
        var aborted: AbortedTransaction?
        if let marker {
            aborted = end(&producer, header: header, marker: marker)
        } else {
            recordData(&producer, header: header)
        }
        producers[header.producerId] = producer
        return aborted
    }

    private mutating func recordData(_ producer: inout Producer, header: BatchHeader) {
        if header.isTransactional, producer.transactionStart == .none {
            producer.transactionStart = header.baseOffset
            transactions.append(Transaction(producerId: header.producerId, firstOffset: header.baseOffset))
        }
        if producer.batches.count == ProducerStates.maxRememberedBatches { producer.batches.removeFirst() }
        producer.batches.append(
            Batch(
                firstSequence: header.baseSequence, lastSequence: header.lastSequence, lastOffset: header.lastOffset,
                offsetDelta: header.lastOffsetDelta, timestamp: header.maxTimestamp))
    }

    /// Ends the open transaction of `producer`, if there is one. Returns it if it was aborted.
    private mutating func end(
        _ producer: inout Producer, header: BatchHeader, marker: TransactionMarker
    ) -> AbortedTransaction? {
        producer.coordinatorEpoch = marker.coordinatorEpoch
        let start = producer.transactionStart
        guard start != .none else { return nil }
        producer.transactionStart = .none
        for index in transactions.indices where transactions[index].firstOffset == start {
            transactions[index].lastOffset = header.lastOffset
        }
        guard !marker.isCommit else { return nil }
        let open = transactions.first { $0.lastOffset == .none }
        return AbortedTransaction(
            producerId: header.producerId, firstOffset: start, lastOffset: header.lastOffset,
            lastStableOffset: open?.firstOffset ?? header.nextOffset)
    }

    // MARK: Removal

    /// Removes the transactions whose marker is below `committed`, the high watermark.
    package mutating func dropCommitted(below committed: Offset) {
        transactions.removeAll { $0.lastOffset != .none && $0.lastOffset < committed }
    }

    /// Undoes `record` for the batches from `end` on. `replaced` has the earlier states of their producers.
    mutating func rollBack(to end: Offset, replaced: [(id: Int64, state: Producer?)]) {
        for (id, state) in replaced.reversed() { producers[id] = state }
        transactions.removeAll { $0.firstOffset >= end }
        for index in transactions.indices where transactions[index].lastOffset >= end {
            transactions[index].lastOffset = .none
        }
    }

    /// Removes the producers that wrote nothing for `limit` and have no open transaction. To be called at intervals.
    package mutating func expire(at now: Timestamp, after limit: Duration) {
        let oldest = Timestamp(milliseconds: now.milliseconds - limit.wholeMilliseconds)
        for (id, producer) in producers {
            let lastSeen = producer.lastSeen ?? now
            if producer.transactionStart == .none, max(producer.lastTimestamp, lastSeen) <= oldest {
                producers[id] = nil
            } else if producer.lastSeen == nil {
                producers[id]?.lastSeen = now
            }
        }
    }
}

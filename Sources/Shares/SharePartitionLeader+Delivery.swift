// Reads the records that a member gets. The response has only the record batches with records for the member, as ranges of segment files.
//
// The loop reads what is in memory. Else the pool brings it there, and the fetch begins again: nothing is acquired before it was read.

import Basics
import Bytes
import Coordination
import Environment
import Log
import Metadata
import Operations
import Records
import Replicas
import Replication
import WireProtocol

/// The records of one partition for one fetch.
struct ShareDelivery {
    var ranges: [ShareAcquiredRange] = []
    var pieces: [Outgoing] = []
    var byteCount = 0

    var recordCount: Int { ranges.reduce(0) { $0 + $1.count } }

    mutating func add(_ region: FileRegion) {
        byteCount += region.count
        if case .file(let last) = pieces.last, last.source === region.source, last.position + last.count == region.position {
            pieces[pieces.count - 1] = .file(
                FileRegion(source: last.source, position: last.position, count: last.count + region.count))
        } else {
            pieces.append(.file(region))
        }
    }
}

/// What a fetch may still take.
struct ShareBudget {
    var records: Int
    var bytes: Int
    var batchSize: Int
    var isExact: Bool
    /// Whether the response has no records yet: then one batch may be larger than `bytes`.
    var isFirst = true

    mutating func take(_ delivery: ShareDelivery) {
        records -= delivery.recordCount
        bytes -= delivery.byteCount
        isFirst = isFirst && delivery.byteCount == 0
    }
}

enum ShareReadError: Error {
    /// The pool must read the log from `offset` on first.
    case needsDisk(Offset)
    case failed(ErrorCode)
}

extension SharePartitionLeader {
    /// Released records can be far apart. One fetch looks at so many places.
    private static let readsMax = 64

    /// The end of what members may get.
    var readableEnd: Offset { group.settings.isCommittedOnly ? replica.lastStableOffset : replica.highWatermark }

    /// False if no member can get a record now. Records whose expiries are not read yet count.
    var mayHaveRecords: Bool {
        let end = readableEnd.rawValue
        return window.expiriesEnd < end || window.deliverable(from: window.startOffset).map { $0.0 < end } ?? false
    }

    /// Gives `holder` records within `budget`.
    func deliver(to holder: Int32, _ budget: ShareBudget) throws(ShareReadError) -> ShareDelivery {
        window.updateLogStart(replica.log.startOffset.rawValue)
        duties?.update()
        readExpiries()
        if handleDeadlines().isDeliverable { group.serveParked() }
        guard let budget = share(of: holder, budget) else { return ShareDelivery() }
        let avoided = avoided(holder)
        let delivery =
            try group.settings.window.needsTraits
            ? deliverInOrder(to: holder, budget, avoiding: avoided) : deliverNext(to: holder, budget, avoiding: avoided)
        if delivery.ranges.isEmpty, let error = traitsError.take() { throw .failed(error) }
        return delivery
    }

    private func deliverNext(to holder: Int32, _ budget: ShareBudget, avoiding avoided: Int32?) throws(ShareReadError)
        -> ShareDelivery
    {
        let limits = ShareAcquireLimits(recordsMax: budget.records, batchSize: budget.batchSize, isExact: budget.isExact)
        var selection = ShareSelection(limits, window.settings, avoiding: avoided)
        var delivery = ShareDelivery()
        var (next, reads) = (window.startOffset, 0)
        let (moment, limit) = (moment, readableEnd)
        while !selection.isComplete, reads < SharePartitionLeader.readsMax,
            let (first, last) = window.deliverable(from: next, avoiding: avoided), first < limit.rawValue
        {
            reads += 1
            let bytesLeft = budget.bytes - delivery.byteCount
            guard bytesLeft > 0 || (budget.isFirst && delivery.byteCount == 0) else { break }
            let wanted = min(budget.records - selection.count, last.map { Int($0 - first + 1) } ?? .max)
            let (batches, descriptions): ([LoggedBatch], [ShareLogBatch])
            do throws(ShareReadError) {
                batches = try read(from: Offset(first), limit, recordsMax: wanted, bytesMax: bytesLeft)
                let whole = try describe(batches)
                descriptions = budget.isExact ? sparseBatches.split(whole, of: batches) : whole
                if descriptions.isEmpty, !batches.isEmpty { throw .needsDisk(Offset(first)) }
            } catch {
                // What was acquired already leaves at once.
                if delivery.ranges.isEmpty { throw error }
                break
            }
            guard let lastOffset = descriptions.last?.last else { break }
            if batches.count == 1, batches[0].region.count > bytesLeft, !(budget.isFirst && delivery.byteCount == 0) { break }
            window.acquire(descriptions, from: first, for: holder, &selection, moment)
            delivery.ranges = selection.acquired
            delivery.add(batches, from: first)
            next = lastOffset + 1
        }
        return delivery
    }

    /// Bytes that a member can get at once, up to about `max`; `max` if only a read can tell, or has an error to report.
    func availableByteCount(max count: Int) -> Int {
        switch state {
        case .loading: return 0
        case .failed, .closed: return count
        case .active: readExpiries()
        }
        guard traitsError == nil else { return count }
        var (next, reads, byteCount) = (window.startOffset, 0, 0)
        while byteCount < count, reads < SharePartitionLeader.readsMax,
            let (first, last) = window.deliverable(from: next), first < readableEnd.rawValue
        {
            reads += 1
            let end = last.map { min(Offset($0 + 1), readableEnd) } ?? readableEnd
            guard let batches = try? read(from: Offset(first), end, recordsMax: .max, bytesMax: count - byteCount),
                let lastBatch = batches.last
            else { return count }
            byteCount += batches.reduce(0) { $0 + $1.region.count }
            next = lastBatch.header.nextOffset.rawValue
        }
        // The log has more, whose expiries are read when members have taken these.
        return byteCount > 0 && window.expiriesEnd < readableEnd.rawValue ? count : byteCount
    }

    /// Reads batches that are in memory. Returns none while they are on their way from the bucket; then waiting fetches are woken.
    func read(
        from offset: Offset, _ limit: Offset, recordsMax: Int, bytesMax: Int
    ) throws(ShareReadError) -> [LoggedBatch] {
        do throws(LogReadError) {
            return try replica.log.batches(from: offset, limit: limit, recordsMax: recordsMax, bytesMax: bytesMax, .memoryOnly)
        } catch {
            if case .storage(.file(let error)) = error, error.kind == .wouldBlock { throw .needsDisk(offset) }
            guard case .storage(.inBucket) = error else { throw .failed(PartitionError(error).code) }
            watchGrowth()
            if replica.log.isAtHand(offset) { throw .needsDisk(offset) }
            return []
        }
    }

    /// Brings into memory what `deliver` needs at `offset`, then calls `then`.
    func load(from offset: Offset, _ budget: ShareBudget, then: @escaping () -> Void) {
        let (log, limit, settings) = (replica.log, readableEnd, group.settings)
        context.runOnPool { () -> SparseBatches.Scan? in
            // What fails here fails on the loop again, and is reported there.
            let batches = try? log.batches(
                from: offset, limit: limit, recordsMax: max(1, budget.records), bytesMax: min(budget.bytes, 8 << 20), .mayBlock)
            if settings.isCommittedOnly, let last = batches?.last {
                _ = try? log.abortedTransactions(in: offset..<last.header.nextOffset)
            }
            guard let batch = batches?.first, batch.isSparse else { return nil }
            return SparseBatches.Scan(from: batch, below: limit, in: log)
        } then: { [weak self] scan in
            if let scan { self?.sparseBatches.add(scan) }
            then()
        }
    }

    /// Returns the batches as the window has them. Members get nothing of markers, of batches that compaction has emptied, and of those of
    /// aborted transactions.
    func describe(_ batches: [LoggedBatch]) throws(ShareReadError) -> [ShareLogBatch] {
        var aborted: [AbortedTransaction] = []
        if group.settings.isCommittedOnly, batches.contains(where: \.header.isTransactional), let first = batches.first,
            let last = batches.last
        {
            do throws(StorageError) {
                let range = first.header.baseOffset..<last.header.nextOffset
                aborted = try replica.log.abortedTransactions(in: range, mayWait: false)
            } catch {
                throw .needsDisk(first.header.baseOffset)
            }
        }
        return batches.map {
            ShareLogBatch(
                first: $0.header.baseOffset.rawValue, last: $0.header.lastOffset.rawValue, isVoid: $0.isVoid(by: aborted))
        }
    }
}

extension ShareDelivery {
    /// Adds the batches from `offset` on that have acquired records. Both are in order.
    mutating func add(_ batches: [LoggedBatch], from offset: Int64) {
        var index = ranges.firstIndex { $0.last >= offset } ?? ranges.count
        for batch in batches {
            while index < ranges.count, ranges[index].last < batch.header.baseOffset.rawValue { index += 1 }
            guard index < ranges.count else { return }
            if ranges[index].first <= batch.header.lastOffset.rawValue { add(batch.region) }
        }
    }
}

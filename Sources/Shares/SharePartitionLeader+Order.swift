// Delivery by the content of records: the pool reads keys and priorities before the records can be delivered.

import Basics
import Bytes
import Environment
import Log
import Operations
import Records
import Replicas
import Replication
import WireProtocol

extension SharePartitionLeader {
    /// Gives `holder` the records that are next by key and priority.
    func deliverInOrder(to holder: Int32, _ budget: ShareBudget) throws(ShareReadError) -> ShareDelivery {
        readTraits()
        let chosen = window.choose(max: budget.records, at: loop.now)
        if chosen.isEmpty, let error = traitsError {
            traitsError = nil
            throw .failed(error)
        }
        var delivery = ShareDelivery()
        var missing: Set<Int64> = []
        var index = 0
        while index < chosen.count {
            let bytesLeft = budget.bytes - delivery.byteCount
            let found: LoggedBatch?
            do throws(ShareReadError) {
                found = try read(from: Offset(chosen[index]), readableEnd, recordsMax: 1, bytesMax: bytesLeft).first
            } catch {
                // What was found already leaves at once.
                if delivery.byteCount == 0 { throw error }
                break
            }
            guard let batch = found else { break }
            guard batch.header.baseOffset.rawValue <= chosen[index] else {
                missing.insert(chosen[index])
                index += 1
                continue
            }
            guard batch.region.count <= bytesLeft || (budget.isFirst && delivery.byteCount == 0) else { break }
            delivery.add(batch.region)
            while index < chosen.count, chosen[index] <= batch.header.lastOffset.rawValue { index += 1 }
        }
        delivery.ranges = window.acquire(Array(chosen.prefix(index)), missing: missing, for: holder, moment)
        return delivery
    }

    /// Has the pool read the keys and priorities of the next records, if the window has room for them.
    private func readTraits() {
        let limit = readableEnd
        guard !isReadingTraits, traitsError == nil else { return }
        guard let next = window.nextTraits(at: loop.now), next < limit.rawValue else { return }
        isReadingTraits = true
        let count = max(window.room(at: loop.now), Int(window.endOffset - next))
        let reader = TraitReader(
            log: replica.log, range: Offset(next)..<limit, countMax: min(count, TraitReader.countMax),
            isCommittedOnly: group.settings.isCommittedOnly)
        runOnPool(reader.read) { [self] found in
            isReadingTraits = false
            switch found {
            case .success(let found): window.add(found.records, through: found.last)
            case .failure(let error):
                // Members may still acknowledge the records that they have.
                traitsError = if case .log(let error) = error { PartitionError(error).code } else { .corruptMessage }
                context.logger.warning(
                    "share", "cannot read the keys and priorities of records; the next fetch tries again",
                    [("partition", "\(replica.id)"), ("reason", "\(error)")], atMostEvery: .seconds(10))
            }
            group.serveParked()
        }
    }
}

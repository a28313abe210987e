// Delivery by the content of records: the pool reads keys and priorities (`Queues/SharePartitionLeader+Expiry`) before the records can be delivered.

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
    func deliverInOrder(to holder: Int32, _ budget: ShareBudget, avoiding avoided: Int32?) throws(ShareReadError) -> ShareDelivery {
        readKeys()
        let chosen = window.choose(max: budget.records, avoiding: avoided)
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
    private func readKeys() {
        guard let next = window.nextTraits, next <= window.expiriesEnd else { return }
        readTraits(from: next, count: max(window.room, Int(window.endOffset - next)))
    }
}

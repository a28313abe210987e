// Validates and records share consumers' acknowledgements. They take effect once the share coordinator has stored them;
// until then the records stay acquired. Lock renewals take effect immediately and are not stored.
//
// `runs` holds the in-flight records as ranges of equal state. `holders` are the member's IDs, one per connection. The
// driver is `SharePartitionLeader`, which does the I/O.

import Basics
package import CoordinatorKit

/// The acknowledgement of a range of records.
package struct ShareAcknowledgement: Hashable, Sendable {
    package var first: Int64
    package var last: Int64
    package var type: AcknowledgeType

    package init(first: Int64, last: Int64, type: AcknowledgeType) {
        self.first = first
        self.last = last
        self.type = type
    }
}

package enum ShareAcknowledgeError: Error, Hashable, Sendable {
    /// The record at this offset was never delivered.
    case notDelivered(Int64)
    /// The member has not acquired the record, or has already acknowledged it.
    case notHeld(Int64)
    case renewalDisabled
}

/// The write that the member's response must wait for.
package enum NeededWrite: Hashable, Sendable {
    /// No write is needed: the acknowledgements only renew locks, or refer to records below the start offset or deleted
    /// from the log.
    case none
    /// A new write, which the driver must send and complete with `finishWrite`.
    case begun(ShareWrite)
    /// The write that `beginWrite` returns next.
    case later
}

extension SharePartition {
    /// Records a member's ascending acknowledgements atomically. With `mayWrite`, starts their write unless another is
    /// in flight.
    package mutating func acknowledge(
        _ acknowledgements: [ShareAcknowledgement], by holders: [Int32], mayWrite: Bool, moment: Moment
    ) throws(ShareAcknowledgeError) -> NeededWrite {
        var accepted: [ShareAcknowledgement] = []
        accepted.reserveCapacity(acknowledgements.count)
        // Ignore leading records that are below the start offset or deleted from the log.
        var next = max(startOffset, logStartOffset)
        for var acknowledgement in acknowledgements where acknowledgement.last >= next || !accepted.isEmpty {
            if accepted.isEmpty { acknowledgement.first = max(acknowledgement.first, next) }
            guard acknowledgement.first >= next else { throw .notHeld(acknowledgement.first) }
            guard acknowledgement.last < endOffset else { throw .notDelivered(acknowledgement.last) }
            try check(acknowledgement, holders: holders)
            accepted.append(acknowledgement)
            next = acknowledgement.last + 1
        }
        let settings = settings
        runs.change(accepted, range: { $0.first...$0.last }) { status, item in
            if item.type == .renew {
                status.lockDeadline = moment.now + settings.lockDuration
            } else {
                status.acknowledgeType = item.type
                status.storage = .changed
                if item.type == .release { settings.delay(&status, seed: item.first, moment: moment) }
            }
        }
        guard accepted.contains(where: { $0.type != .renew }) else { return .none }
        needsWrite = true
        guard mayWrite, let write = beginWrite(moment) else { return .later }
        return .begun(write)
    }

    private func check(_ acknowledgement: ShareAcknowledgement, holders: [Int32]) throws(ShareAcknowledgeError) {
        if acknowledgement.type == .renew, !settings.allowsRenewal { throw .renewalDisabled }
        var next = acknowledgement.first
        while next <= acknowledgement.last, let run = runs.run(from: next) {
            guard run.status.isHeld, holders.contains(run.status.holder) else {
                throw .notHeld(max(run.first, acknowledgement.first))
            }
            next = run.last + 1
        }
    }
}

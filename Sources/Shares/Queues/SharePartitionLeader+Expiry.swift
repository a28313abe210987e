// Finds out when records expire, before members get them. The pool reads the records for that, unless the topic has no expiry and this leader
// has appended them all without seeing the header `martlet-ttl`.

import Basics
import Configuration
import Coordination
import Environment
import Log
import Metadata
import Operations
import Records
import Replicas
import Replication
import WireProtocol

extension SharePartitionLeader {
    /// The window knows the expiries of so many records that wait: without members, and with them.
    private static let lookahead = (alone: 64, withMembers: 1000)

    func readExpiries() {
        // The end is read first: a record with the header is noted before it can be read.
        let end = readableEnd.rawValue
        if queue.ttl == nil, !hasStaleExpiries, window.expiriesEnd >= replica.ttlHeadersEnd.rawValue {
            return window.passExpiries(upTo: end)
        }
        window.updateLogStart(replica.log.startOffset.rawValue)
        let count = group.sessions.isEmpty ? SharePartitionLeader.lookahead.alone : SharePartitionLeader.lookahead.withMembers
        guard let next = window.nextExpiries(for: count) else { return }
        window.passExpiries(upTo: next)
        // Where many have expired, more will follow.
        let wanted =
            window.counts.fresh == 0 && window.expiriesEnd <= window.endOffset && hasReadTraits ? TraitReader.countMax : count
        readTraits(from: next, count: min(wanted, max(window.room, Int(window.endOffset - next))))
    }

    /// Whether records of the window may have the expiry that the topic had before.
    private var hasStaleExpiries: Bool { hasReadTraits && window.expiriesEnd < window.endOffset }

    /// Has the pool read what some `count` records from `next` on say of themselves, unless it is busy with others.
    func readTraits(from next: Int64, count: Int) {
        let (limit, ttl) = (readableEnd, queue.ttl)
        guard !isReadingTraits, traitsError == nil, next < limit.rawValue else { return }
        isReadingTraits = true
        let reader = TraitReader(
            log: replica.log, range: Offset(next)..<limit, countMax: min(count, TraitReader.countMax),
            isCommittedOnly: group.settings.isCommittedOnly, ttl: ttl)
        runOnPool(reader.read) { [self] found in
            if case .failure(.log(.storage(.inBucket))) = found {
                _ = loop.schedule(at: loop.now + LoopContext.bucketDelay) { [self] in
                    isReadingTraits = false
                    update()
                    group.serveParked()
                }
                return
            }
            (isReadingTraits, hasReadTraits) = (false, true)
            switch found {
            case .success(let found): if ttl == queue.ttl { add(found, from: next) }
            // The log has lost its first records meanwhile.
            case .failure(.log(.offsetOutOfRange)) where replica.log.startOffset.rawValue > next: break
            case .failure(.record) where !window.settings.needsTraits && ttl == nil: passBatch(at: next)
            case .failure(let error): handle(error)
            }
            _ = handleDeadlines()
            update()
            group.serveParked()
        }
    }

    private func add(_ found: TraitReader.Found, from first: Int64) {
        guard found.last >= first else { return handle(.log(.offsetOutOfRange)) }
        if let next = window.nextTraits, first <= next { window.add(found.records, through: found.last) }
        guard first <= window.expiriesEnd else { return }
        var moment = moment
        moment.expiryClock = context.replicas.local.maintenance.time()
        window.addExpiries(found.records, in: first...found.last, moment)
    }

    /// Nobody can read the records of this batch, so they name no expiry. Members get them, and can reject them.
    private func passBatch(at offset: Int64) {
        let batch = try? read(from: Offset(offset), readableEnd, recordsMax: 1, bytesMax: 1).first
        if offset <= window.expiriesEnd { window.passExpiries(upTo: batch?.header.nextOffset.rawValue ?? offset + 1) }
    }

    /// The next member that finds nothing gets the error. Members may still acknowledge the records that they have.
    private func handle(_ error: TraitReader.Failure) {
        traitsError = if case .log(let error) = error { PartitionError(error).code } else { .corruptMessage }
        context.logger.warning(
            "share", "cannot read the keys, priorities and expiries of records; trying again",
            [("partition", "\(replica.id)"), ("reason", "\(error)")], atMostEvery: .seconds(10))
        _ = loop.schedule(at: loop.now + .seconds(10)) { [weak self] in
            self?.traitsError = nil
            self?.update()
        }
    }
}

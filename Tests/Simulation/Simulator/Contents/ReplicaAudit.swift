// Compares the committed records of one replica with the model. `ContentOracle` states the rules.

import Basics
import Log
import Partitions

struct ReplicaAudit {
    private let log: PartitionLog
    private let history: RecordHistory
    private let stable: Offset
    private let end: Offset
    private let present: [RecordHistory.Entry]
    private let absent: [RecordHistory.Entry]

    init(_ copy: LogCopy, of replica: Partition, history: RecordHistory) {
        log = copy.log
        self.history = history
        end = min(replica.highWatermark, copy.view.end)
        stable = min(replica.lastStableOffset, end)
        let stored = Set(copy.records.map(\.offset))
        let entries = history.entries(from: copy.view.localStartOffset, to: end)
        present = entries.filter { stored.contains($0.record.offset) }
        absent = entries.filter { !stored.contains($0.record.offset) }
    }

    /// Describes the first violated rule, except for `orphan` and `epochProblem`.
    func problem(random: RandomStream) throws(StorageError) -> String? {
        if let lost = absent.first(where: { !history.mayCompactAway($0) }) { return "C2 lacks \(lost.record)" }
        if let problem = compactionProblem { return problem }
        if let problem = try abortProblem() { return problem }
        return try timestampProblem(random)
    }

    /// A record that has outlived its key's tombstone or its transaction's marker.
    var orphan: (record: StoredRecord, removed: StoredRecord)? {
        guard !absent.isEmpty else { return nil }
        var tombstones: [[UInt8]?: StoredRecord] = [:]
        for entry in absent where entry.record.isTombstone && !entry.isAborted && !history.isSuperseded(entry.record) {
            tombstones[entry.record.key] = entry.record
        }
        let markers = Set(absent.filter(\.record.isMarker).map(\.record.offset))
        for entry in present where !entry.record.isMarker {
            if let marker = entry.marker, markers.contains(marker.offset) { return (entry.record, marker) }
        }
        for entry in present.reversed() where !entry.record.isMarker && !entry.isAborted {
            guard let tombstone = tombstones.removeValue(forKey: entry.record.key) else { continue }
            if !entry.record.isTombstone { return (entry.record, tombstone) }
        }
        return nil
    }

    private var compactionProblem: String? {
        guard let cleaned = log.compaction.cleanedOffset else { return nil }
        var seen: [[UInt8]?: StoredRecord] = [:]
        for entry in present where entry.record.offset < cleaned && !entry.record.isMarker && !entry.isAborted {
            guard let old = seen.updateValue(entry.record, forKey: entry.record.key) else { continue }
            return "C3 is compacted below \(cleaned), but keeps \(old) beside \(entry.record)"
        }
        return nil
    }

    /// A leader must know the epochs of removed records too, or a follower that has them may keep a diverged end.
    var epochProblem: String? {
        let epochs = log.epochs
        let wrong = absent.first { entry in
            epochs.epoch(at: entry.record.offset) ?? entry.record.epoch != entry.record.epoch
        }
        return wrong.map { "C5 lists the epochs \(epochs.entries.map { "\($0.epoch)@\($0.start)" }) for \($0.record)" }
    }

    private func abortProblem() throws(StorageError) -> String? {
        guard let first = present.first?.record.offset, first < stable else { return nil }
        let aborted = try log.abortedTransactions(in: first..<stable)
        for entry in present where entry.record.offset < stable && !entry.isUndecided {
            guard case .transactional(let producer) = entry.record.kind else { continue }
            let offset = entry.record.offset
            let isHidden = aborted.contains {
                $0.producerId == producer && $0.firstOffset <= offset && offset < $0.lastOffset
            }
            guard isHidden != entry.isAborted else { continue }
            return
                "C7 \(isHidden ? "hides" : "shows") \(entry.record), against its marker"
        }
        return nil
    }

    private func timestampProblem(_ random: RandomStream) throws(StorageError) -> String? {
        guard !present.isEmpty, log.startOffset == log.localStartOffset else { return nil }
        for _ in 0..<4 {
            let time = random.pick(present).record.timestamp
            let expected = present.first { $0.record.timestamp >= time }?.record.offset
            // An offset in a gap leads a consumer to the next record.
            let offset = try log.firstOffset(atOrAfter: time, limit: end)?.offset ?? end
            let found = present.first { $0.record.offset >= offset }?.record.offset
            if found != expected { return "C6 finds time \(time) at \(found ?? .none), not at \(expected ?? .none)" }
        }
        return nil
    }
}

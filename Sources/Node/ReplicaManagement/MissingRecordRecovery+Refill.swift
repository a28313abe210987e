// Changes a log with known missing records: a follower truncates it at the first gap and refetches the rest, and a
// leader accepts the loss. `MissingRecords.State` records the progress in the partition directory.

import Basics
import Environment
import Log
import Partitions
import Synchronization

extension MissingRecordRecovery {
    /// Truncates or empties the log so that the missing records are refetched. Returns false if the log is busy.
    func startRefilling(_ replica: Partition, missing: MissingRecords) throws(StorageError) -> Bool {
        let log = replica.log
        // The truncation also discards the records after the gap, which are missing until they are refetched.
        let formerEnd = max(missing.end, log.endOffset)
        // A compacted log starts over. The leader may have expired the tombstones of the records that it would keep.
        let startsOver = try log.hasEverBeenCompacted() || missing.start < log.localStartOffset
        if startsOver || missing.start < log.endOffset {
            // A copy of this log has the same gap.
            local.futures.dropFuture(of: replica.id)
            let isTruncated = try modifyLogIfIdle(of: replica) { log throws(StorageError) in
                guard startsOver else {
                    Coverage.mark("repair: refill a log from its first gap")
                    _ = try log.truncate(to: missing.start)
                    return
                }
                Coverage.mark("repair: refill a log from its start")
                try log.truncateReplicaFully(startingAt: min(missing.start, log.startOffset))
            }
            guard isTruncated else { return false }
            try local.writeCheckpoints(ofLog: replica.id)
        }
        guard let remaining = MissingRecords([log.endOffset..<max(formerEnd, log.endOffset + 1)], state: .refilling)
        else {
            preconditionFailure("the range has at least one offset")
        }
        try remaining.write(to: log.directory, fileSystem: log.fileSystem)
        local.state.withLock { $0.recovery.missing[replica.key]?.records = remaining }
        local.logger.warning(
            "log", message: "the log is missing records; fetching them from the leader",
            fields: [("partition", "\(replica.id)"), ("from", "\(log.endOffset)")])
        return true
    }

    func clearMissingRecords(_ replica: Partition, missing: MissingRecords) throws(StorageError) {
        try removeMissingRecords(of: replica)
        local.logger.info(
            "log", message: "recovered the log's missing records",
            fields: [("partition", "\(replica.id)"), ("offsets", "\(missing)")])
    }

    private func removeMissingRecords(of replica: Partition) throws(StorageError) {
        try MissingRecords.removeFile(in: replica.log.directory, fileSystem: replica.log.fileSystem)
        local.state.withLock { $0.recovery.missing[replica.key] = nil }
    }

    /// Accepts any remaining loss, and pads the log up to the end of the missing offsets so that they are not reused.
    /// A loss that an operator chose in a repair, or that lies wholly in the tiered part of the log, is forgotten
    /// instead. Returns false if the log is busy.
    func acceptDataLoss(_ replica: Partition) throws(StorageError) -> Bool {
        let log = replica.log
        guard let missing = missingRecords(of: replica.key), missing.state != .accepted else { return true }
        if missing.state == .refilling, log.endOffset >= missing.end {
            try clearMissingRecords(replica, missing: missing)
            return true
        }
        let localStart = log.view.hasRemoteRecords ? log.localStartOffset : .zero
        let localRanges =
            missing.state == .refilling
            ? [log.endOffset..<missing.end] : missing.ranges.map { $0.clamped(to: localStart..<Offset(.max)) }
        guard missing.state != .repaired, let accepted = MissingRecords(localRanges, state: .accepted) else {
            try removeMissingRecords(of: replica)
            return true
        }
        Coverage.mark("repair: lead without the missing records")
        let now = local.environment.clock.now
        let isFilled = try modifyLogIfIdle(of: replica) { log throws(StorageError) in
            try accepted.write(to: log.directory, fileSystem: log.fileSystem)
            try log.fill(upTo: accepted.end, at: now)
        }
        guard isFilled else { return false }
        try log.sync()
        try local.writeCheckpoints(ofLog: replica.id)
        local.state.withLock { $0.recovery.missing[replica.key]?.records = accepted }
        local.logger.error(
            "log",
            message:
                "the missing records were not recovered from another replica: the partition continues without them",
            fields: [("partition", "\(replica.id)"), ("offsets", "\(accepted)")], bypassRateLimit: true)
        return true
    }

    /// Runs `body`, which changes the log end offset. If appends from the previous role are still in flight, returns
    /// false instead and marks the topic for a retry.
    private func modifyLogIfIdle(
        of replica: Partition, body: (PartitionLog) throws(StorageError) -> Void
    ) throws(StorageError) -> Bool {
        replica.resign()
        if try replica.withLaneIfIdle(appendingOn: local.loop(of: replica), body: body) { return true }
        local.state.withLock { _ = $0.topicsToRetry.insert(replica.topicId) }
        return false
    }
}

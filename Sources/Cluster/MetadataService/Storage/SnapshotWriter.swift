// Writes metadata snapshots when they are due, and deletes the log segments and snapshots that they supersede.
//
// Owner: the controller's loop. Files are written on the thread pool, one snapshot at a time. A failed snapshot is only
// logged, because the log is complete without it.

import Basics
import ClusterImage
package import Configuration
package import Environment
import KafkaProtocol
import Log
import Raft

package final class SnapshotWriter {
    private struct CommittedState: Sendable {
        var image: ClusterImage
        var epoch: LeaderEpoch
        /// Nil for a static quorum.
        var voters: VotersRecord?
        var timestamp: Timestamp
    }

    private let loop: any EventLoop
    private let environment: Environment
    private let store: MetadataStore
    private let log: PartitionLog
    private let retention: SnapshotRetention
    private let logger: Logger
    private var schedule: SnapshotSchedule
    private var newest: CommittedState?
    private var timer: TimerToken?
    private var isWriting = false
    /// End offset of the newest snapshot.
    private var lastSnapshotEnd: Offset
    private var isClosed = false
    /// Called after each snapshot with the new log start offset, and with the epoch of the last record below it.
    var onWritten: ((OffsetAndEpoch, _ start: Offset, _ startEpoch: LeaderEpoch) -> Void)?

    package init(
        loop: any EventLoop, environment: Environment, loaded: LoadedMetadata, node: NodeConfiguration, logger: Logger
    ) {
        self.loop = loop
        self.environment = environment
        store = loaded.store
        lastSnapshotEnd = loaded.quorum.log.snapshot?.end ?? .none
        log = loaded.log
        self.logger = logger
        let interval = node[BrokerKeys.metadataLogMaxSnapshotIntervalMs]
        schedule = SnapshotSchedule(
            maxBytes: node[BrokerKeys.metadataLogMaxRecordBytesBetweenSnapshots],
            maxInterval: interval > 0 ? .milliseconds(interval) : nil, bytes: loaded.bytesAfterSnapshot, now: loop.now)
        let bytes = node[BrokerKeys.metadataMaxRetentionBytes]
        let age = node[BrokerKeys.metadataMaxRetentionMs]
        retention = SnapshotRetention(maxBytes: bytes < 0 ? nil : bytes, maxAge: age < 0 ? nil : .milliseconds(age))
    }

    func recordAppend(_ byteCount: Int) { schedule.recordAppend(byteCount) }

    /// Receives the newest committed image. `timestamp` is that of its last record.
    func recordCommit(_ image: ClusterImage, epoch: LeaderEpoch, voters: VotersRecord?, timestamp: Timestamp) {
        // A snapshot from the leader may already have this metadata.
        guard image.endOffset > lastSnapshotEnd else { return }
        newest = CommittedState(image: image, epoch: epoch, voters: voters, timestamp: timestamp)
        schedule.recordCommit()
        writeIfDue()
    }

    /// Call when a snapshot fetched from the leader replaces the log.
    func snapshotInstalled(_ id: OffsetAndEpoch) { lastSnapshotEnd = max(lastSnapshotEnd, id.end) }

    func close() {
        isClosed = true
        if let timer { loop.cancel(timer) }
    }

    private func writeIfDue() {
        guard !isWriting, !isClosed, let newest, !newest.image.isInTransaction else { return }
        guard schedule.isDue(at: loop.now) else { return scheduleNextSnapshot() }
        schedule.snapshotStarted(at: loop.now)
        isWriting = true
        self.newest = nil
        let store = store
        let log = log
        let retention = retention
        let clock = environment.clock
        let writer = Confined(self, to: loop)
        environment.pool(for: .metadata).run {
            let failure: StorageError?
            var first: MetadataStore.SnapshotFile?
            do throws(StorageError) {
                try store.write(
                    MetadataSnapshot(
                        end: newest.image.endOffset, epoch: newest.epoch, voters: newest.voters,
                        records: newest.image.records, timestamp: newest.timestamp), at: clock.wallClock)
                try store.applyRetention(log, retention: retention, now: clock.wallClock)
                first = try store.snapshots().first { $0.end == log.startOffset }
                failure = nil
            } catch {
                failure = error
            }
            let id = OffsetAndEpoch(end: newest.image.endOffset, epoch: newest.epoch)
            let startEpoch = first?.epoch
            writer.confinement.post { writer.value.writeFinished(id, startEpoch: startEpoch, failure: failure) }
        }
    }

    /// Sets a timer for the time at which the next snapshot is due.
    private func scheduleNextSnapshot() {
        guard timer == nil, let due = schedule.dueAt else { return }
        timer = loop.schedule(at: due) {
            self.timer = nil
            self.writeIfDue()
        }
    }

    private func writeFinished(_ id: OffsetAndEpoch, startEpoch: LeaderEpoch?, failure: StorageError?) {
        isWriting = false
        if let failure {
            logger.error(
                "metadata", message: "cannot write a metadata snapshot; the log grows until one succeeds",
                fields: [("end", "\(id.end)"), ("reason", "\(failure)")])
        } else {
            lastSnapshotEnd = max(lastSnapshotEnd, id.end)
            logger.info("metadata", message: "wrote a metadata snapshot", fields: [("end", "\(id.end)")])
            onWritten?(id, startEpoch == nil ? .zero : log.startOffset, startEpoch ?? id.epoch)
        }
        writeIfDue()
    }
}

// Writes snapshots of the metadata when they are due, and removes the log and the snapshots that they replace.
//
// Owner: the controller's loop. The pool writes the files, one snapshot at a time. A failed snapshot is logged and has
// no other effect, since the log is complete without it.

import Basics
import ClusterImage
package import Configuration
package import Environment
import KafkaProtocol
import Log
import Raft

package final class SnapshotWriter {
    private struct Committed: Sendable {
        var image: ClusterImage
        var epoch: LeaderEpoch
        /// Nil if the configuration names the voters.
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
    private var newest: Committed?
    private var timer: TimerToken?
    private var isWriting = false
    /// End offset of the newest snapshot.
    private var lastEnd: Offset
    private var isClosed = false
    /// Called after each snapshot with the new log start offset, and with the epoch of the last record below it.
    var onWritten: ((OffsetAndEpoch, _ start: Offset, _ startEpoch: LeaderEpoch) -> Void)?

    package init(
        loop: any EventLoop, environment: Environment, loaded: LoadedMetadata, node: NodeConfiguration, logger: Logger
    ) {
        self.loop = loop
        self.environment = environment
        store = loaded.store
        lastEnd = loaded.quorum.log.snapshot?.end ?? .none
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

    func appended(_ byteCount: Int) { schedule.appended(byteCount) }

    /// Receives the newest committed image. `timestamp` is that of its last record.
    func committed(_ image: ClusterImage, epoch: LeaderEpoch, voters: VotersRecord?, timestamp: Timestamp) {
        // A snapshot from the leader may already have this metadata.
        guard image.endOffset > lastEnd else { return }
        newest = Committed(image: image, epoch: epoch, voters: voters, timestamp: timestamp)
        schedule.committed()
        writeIfDue()
    }

    /// A snapshot from the leader has replaced the log.
    func installed(_ id: OffsetAndEpoch) { lastEnd = max(lastEnd, id.end) }

    func close() {
        isClosed = true
        if let timer { loop.cancel(timer) }
    }

    private func writeIfDue() {
        guard !isWriting, !isClosed, let newest, !newest.image.isInTransaction else { return }
        guard schedule.isDue(at: loop.now) else { return wait() }
        schedule.began(at: loop.now)
        isWriting = true
        self.newest = nil
        let store = store
        let log = log
        let retention = retention
        let clock = environment.clock
        let writer = Confined(self, to: loop)
        environment.pool.run {
            let failure: StorageError?
            var first: MetadataStore.SnapshotFile?
            do throws(StorageError) {
                try store.write(
                    MetadataSnapshot(
                        end: newest.image.endOffset, epoch: newest.epoch, voters: newest.voters,
                        records: newest.image.records,
                        timestamp: newest.timestamp), at: clock.wallClock)
                try store.clean(log, retention: retention, now: clock.wallClock)
                first = try store.snapshots().first { $0.end == log.startOffset }
                failure = nil
            } catch {
                failure = error
            }
            let id = OffsetAndEpoch(end: newest.image.endOffset, epoch: newest.epoch)
            let startEpoch = first?.epoch
            writer.confinement.post { writer.value.written(id, startEpoch: startEpoch, failure: failure) }
        }
    }

    /// Sets a timer for the time at which the next snapshot is due.
    private func wait() {
        guard timer == nil, let due = schedule.dueAt else { return }
        timer = loop.schedule(at: due) {
            self.timer = nil
            self.writeIfDue()
        }
    }

    private func written(_ id: OffsetAndEpoch, startEpoch: LeaderEpoch?, failure: StorageError?) {
        isWriting = false
        if let failure {
            logger.error(
                "metadata", message: "cannot write a metadata snapshot; the log grows until one succeeds",
                fields: [("end", "\(id.end)"), ("reason", "\(failure)")])
        } else {
            lastEnd = max(lastEnd, id.end)
            logger.info("metadata", message: "wrote a metadata snapshot", fields: [("end", "\(id.end)")])
            onWritten?(id, startEpoch == nil ? .zero : log.startOffset, startEpoch ?? id.epoch)
        }
        writeIfDue()
    }
}

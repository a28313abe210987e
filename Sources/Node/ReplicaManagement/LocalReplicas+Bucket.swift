// The work on the disk for replicas whose records are copied to the bucket. The room `Tiering` decides when. All of it
// is for the pool.

package import Basics
import ClusterImage
package import Configuration
package import Environment
package import Log
package import Partitions
import Synchronization

/// The bucket has all records of a replica below `end`, as long as its log is not truncated and its objects have the
/// same id.
package struct UploadedRecords: Sendable {
    let replica: Partition
    package var end: Offset
    let truncationCount: Int
    let id: Uuid
    let configuration: TieringConfiguration

    package init(
        _ replica: Partition, below end: Offset, truncationCount: Int, id: Uuid, configuration: TieringConfiguration
    ) {
        self.replica = replica
        self.end = end
        self.truncationCount = truncationCount
        self.id = id
        self.configuration = configuration
    }

    fileprivate func expiredEnd(at now: Timestamp) throws(StorageError) -> Offset? {
        var local = LogConfiguration()
        local.retentionMilliseconds = configuration.localRetentionMilliseconds
        local.retentionBytes = configuration.localRetentionBytes
        return try replica.log.localExpiry(local, now: now, uploaded: min(end, replica.highWatermark))
    }
}

extension LocalReplicas {
    /// Returns the offset below which local retention would delete segments; nil if it keeps all.
    package func expiredLocalEnd(of uploaded: UploadedRecords) -> Offset? {
        logFailure("cannot check a log for segments that the bucket has", id: uploaded.replica.id) {
            () throws(StorageError) in
            try uploaded.expiredEnd(at: maintenance.time())
        } ?? nil
    }

    /// Deletes the segments that the bucket has and local retention does not keep. `loop` writes the appends that wait
    /// while a segment rolls.
    package func removeLocalCopies(of all: [UploadedRecords], appendingOn loop: any EventLoop) {
        let now = maintenance.time()
        let due = all.compactMap { uploaded -> (UploadedRecords, Offset)? in
            let end = logFailure("cannot check a log for segments that the bucket has", id: uploaded.replica.id) {
                () throws(StorageError) in
                try localExpiry(of: uploaded, now: now, loop: loop)
            }
            return end.flatMap { $0 }.map { (uploaded, $0) }
        }
        // After a crash a replica must not begin below what the bucket was known to have.
        guard !due.isEmpty, tryWritingCheckpoints() else { return }
        for (uploaded, end) in due {
            _ = logFailure("cannot delete segments that the bucket has", id: uploaded.replica.id) {
                () throws(StorageError) in
                let log = uploaded.replica.log
                let files = uploaded.replica.log.fileSystem
                let paths = try log.removeLocalCopies(
                    below: end, truncationCount: uploaded.truncationCount, id: uploaded.id)
                maintenance.remove(files: paths, through: files, after: .zero)
            }
        }
        maintenance.removeExpired()
    }

    private func localExpiry(of uploaded: UploadedRecords, now: Timestamp, loop: any EventLoop) throws(StorageError)
        -> Offset?
    {
        let replica = uploaded.replica
        guard let end = try uploaded.expiredEnd(at: now) else { return nil }
        if end > replica.log.view.active.base { _ = try replica.rollIfIdle(appendingOn: loop) }
        return end
    }

    /// Raises the log start offset of `replica`, whose records below `offset` are synced or in the bucket, and soon
    /// records it.
    package func advanceStart(of replica: Partition, to offset: Offset) {
        replica.log.advanceStart(to: min(offset, replica.highWatermark, replica.log.recoveryPoint))
        checkpointSoon()
    }

    /// Whether `replica` is to lead, and waits for `beginBehindBucket`.
    package func awaitsBucket(_ replica: Partition) -> Bool {
        replica.log.needsBucketCheck && state.withLock { $0.unseenLeaders.contains(replica.id) }
    }

    /// Lets `replica` go on behind the records in the bucket. The image must be applied again afterwards.
    package func beginBehindBucket(_ replica: Partition, beginning: LogBeginning?) throws(StorageError) {
        guard try replica.beginBehindBucket(beginning, appendingOn: loop(of: replica)) else { return }
        state.withLock { state in
            state.unseenLeaders.remove(replica.id)
            state.topicsToRetry.insert(replica.topicId)
        }
        checkpointSoon()
    }

    /// Returns whether `replica`, which is to lead, may do so as far as the bucket is concerned. Else it would give the
    /// offsets of the records there to others.
    func hasSeenBucket(_ replica: Partition) -> Bool {
        guard replica.log.needsBucketCheck, replica.log.configuration.remoteId != nil else {
            replica.log.markSeen()
            return true
        }
        state.withLock { _ = $0.unseenLeaders.insert(replica.id) }
        return false
    }

    /// The bucket may have committed records that an uncleanly elected leader lacks.
    func compareWithBucketIfUnclean(_ replica: Partition, partition: PartitionImage) {
        guard partition.leader == localId, partition.isRecovering, partition.replicas.count > 1, replica.leader == nil,
            replica.log.configuration.remoteId != nil
        else { return }
        let id = TopicIdPartition(replica.topicId, partition: replica.id.partition)
        let compared = state.withLock { $0.comparedElections.updateValue(partition.leaderEpoch, forKey: id) }
        if compared != partition.leaderEpoch { replica.log.markUnseen() }
    }

    /// Gives up the records in the bucket if the topic has done so.
    func leaveBucketIfDisabled(_ replica: Partition, configuration: TopicConfiguration) {
        guard configuration.tiering == nil, replica.log.view.reachesBucket else { return }
        _ = logFailure("cannot give up the records in the bucket", id: replica.id) { () throws(StorageError) in
            try replica.log.leaveBucket()
        }
        checkpointSoon()
    }
}

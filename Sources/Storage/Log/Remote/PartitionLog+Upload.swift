// Which bytes of a log become its next object, and which local copies may go afterwards.

package import Basics
package import Environment
import Records
import Synchronization

/// An object that is not written yet.
package struct ObjectUpload: Sendable {
    package var name: ObjectName
    package var metadata: RemoteSegmentMetadata
    package var file: any File
    package var range: Range<Int>
}

extension PartitionLog {
    /// The size of an object, unless it has one larger batch. No segment of a log with objects grows beyond it.
    package static let maxObjectBytes = 128 << 20

    /// Returns the next object: batches of one segment from the start of `offsets` on, all of them in `offsets`; nil if
    /// there are none. Syncs and checks them, so only for the pool. All transactions that began in `offsets` must have
    /// ended.
    package func nextObject(of offsets: Range<Offset>, chunkBytes: Int, random: UInt64) throws(StorageError)
        -> ObjectUpload?
    {
        // A log that lost these records with the power would give their offsets to others.
        if recoveryPoint < offsets.upperBound {
            if offsets.upperBound > view.active.base { try sync() } else { try syncSealed() }
        }
        return try withSegments { view throws(StorageError) in
            guard !view.isInBucket(offsets.lowerBound) else { return nil }
            for index in PartitionLog.segmentIndex(holding: offsets.lowerBound, in: view)..<view.segments.count {
                var reading = SegmentReading(self, index: index, in: view, wait: .mayBlock)
                let first = try locate(offsets.lowerBound, reading: &reading)
                if let damage = reading.passed, damage.offsets.upperBound > offsets.lowerBound {
                    throw damage.error(in: reading.segment.path(.log))
                }
                guard let first else { continue }
                let all = min(offsets.lowerBound, first.header.baseOffset)..<offsets.upperBound
                return try object(
                    of: all, at: first.position, in: index, view: view, chunkBytes: chunkBytes, random: random)
            }
            return nil
        }
    }

    /// Returns the first offset behind the damaged batches at the start of `offsets`, or the end of `offsets`. Only for
    /// the pool.
    package func endOfDamage(in offsets: Range<Offset>) -> Offset {
        func isDamaged(_ offset: Offset) -> Bool {
            guard offset < offsets.upperBound else { return false }
            do throws(StorageError) {
                _ = try nextObject(of: offset..<offset + 1, chunkBytes: .max, random: 0)
                return false
            } catch {
                return true
            }
        }
        var damaged = offsets.lowerBound
        var step: Int64 = 1
        while isDamaged(damaged + step) {
            damaged = damaged + step
            step *= 2
        }
        while step > 1 {
            step /= 2
            if isDamaged(damaged + step) { damaged = damaged + step }
        }
        return damaged + 1
    }

    private func object(
        of offsets: Range<Offset>, at start: Int, in index: Int, view: Published, chunkBytes: Int, random: UInt64
    ) throws(StorageError) -> ObjectUpload? {
        let segment = view.segments[index]
        let file = try view.segments[index].file()
        var scanner = SegmentScanner(file, from: start, offset: offsets.lowerBound, fileSize: view.size(of: index))
        var metadata = RemoteSegmentMetadata(logStart: view.startOffset, epochs: epochs)
        var size = 0
        var end = offsets.lowerBound
        var epoch = LeaderEpoch.none
        while let header = try scanner.next()?.header, header.nextOffset <= offsets.upperBound,
            size == 0 || size + header.byteCount <= PartitionLog.maxObjectBytes
        {
            if metadata.chunks.last.map({ size - $0.position + header.byteCount > chunkBytes }) ?? true {
                metadata.chunks.append(RemoteSegmentMetadata.Chunk(position: size, base: end, maxTimestamp: .none))
            }
            let last = metadata.chunks.count - 1
            metadata.chunks[last].maxTimestamp = max(metadata.chunks[last].maxTimestamp, header.maxTimestamp)
            size += header.byteCount
            end = header.nextOffset
            epoch = header.leaderEpoch
        }
        guard size > 0 else {
            if let cause = scanner.cause { throw .corrupt(path: file.path, position: start, reason: cause.description) }
            return nil
        }
        metadata.epochs.truncate(to: end)
        metadata.aborted = try PartitionLog.abortedTransactions(in: offsets.lowerBound..<end, of: view, mayWait: true)
        var time = metadata.chunks.map(\.maxTimestamp).max() ?? .none
        if time.milliseconds < 0 { time = try segment.lastChange() }
        epoch = metadata.epochs.latest ?? max(epoch, LeaderEpoch(0))
        let name = ObjectName(base: offsets.lowerBound, end: end, epoch: epoch, time: time, random: random)
        return ObjectUpload(name: name, metadata: metadata, file: file, range: start..<start + size)
    }

    /// Returns the offset below which `local` keeps no segment; nil if it keeps all. None with records at `uploaded` or
    /// above goes.
    package func localExpiry(_ local: LogConfiguration, now: Timestamp, uploaded: Offset) throws(StorageError)
        -> Offset?
    {
        let view = view
        var retention = Retention(local, now: now, highWatermark: uploaded, startOffset: .zero, size: size)
        var end: Offset?
        for index in view.segments.indices {
            let metadata = try metadata(of: index, in: view)
            guard retention.releases(metadata) else { break }
            end = metadata.end
        }
        return end
    }

    /// Removes the sealed segments below `offset`, whose records the bucket has. The log start offset stays. Returns
    /// the paths of the renamed files. Does nothing unless the log is still as it was at `truncationCount`, and has its
    /// objects under `id`.
    package func removeLocalCopies(below offset: Offset, truncationCount: Int, id: Uuid) throws(StorageError)
        -> [String]
    {
        // The epochs and the producers of these segments are in files from then on.
        try syncSealed()
        return try withMaintenanceLock { () throws(StorageError) in
            let view = view
            let end = min(offset, recoveryPoint)
            let count = view.segments.indices.dropLast().prefix { view.segments[$0 + 1].base <= end }.count
            guard count > 0, view.truncationCount == truncationCount, configuration.remoteId == id else { return [] }
            try BucketFiles.write(localStart: view.segments[count].base, in: directory, fileSystem: fileSystem)
            readers.withLock { $0.published.reachesBucket = true }
            return try removeFirstSegments(count, of: view)
        }
    }

    /// Makes the log begin with its first segment, since its objects are given up.
    package func leaveBucket() throws(StorageError) {
        try withMaintenanceLock { () throws(StorageError) in
            try fileSystem.storage.removeIfPresent(directory + "/" + BucketFiles.localStartName)
            readers.withLock {
                $0.published.startOffset = $0.published.localStartOffset
                $0.published.reachesBucket = false
            }
        }
    }
}

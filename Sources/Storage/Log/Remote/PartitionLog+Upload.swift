// Selects the next part of a log to upload to tiered storage, and deletes local segments after they are uploaded.
//
// The Tiering module calls these functions and sends the requests; nothing here contacts the bucket. An object is a
// byte range of one segment file. Its metadata divides it into chunks, which readers download individually.

package import Basics
package import Environment
import Records
import Synchronization

/// A planned upload: the object's name and metadata, and the file range that holds its data.
package struct ObjectUpload: Sendable {
    package var name: ObjectName
    package var metadata: RemoteSegmentMetadata
    package var file: any File
    package var range: Range<Int>
}

extension PartitionLog {
    /// The maximum object size, unless a single batch is larger. Also caps the segment size of a tiered log.
    package static let maxObjectBytes = 128 << 20

    /// Plans the next upload: consecutive batches from one segment, starting at the beginning of `offsets` and ending
    /// within it. Returns nil if there are none. Syncs and validates the batches, so it must run on the thread pool.
    /// All transactions that started in `offsets` must be complete.
    ///
    /// `chunkBytes` is the maximum chunk size, unless a single batch is larger. `random` goes into the object name to
    /// make it unique. `open` holds the transactions that span the start of `offsets`; if it is nil, they are
    /// determined by scanning the segment up to there.
    package func nextObject(
        of offsets: Range<Offset>, open: OpenTransactions? = nil, chunkBytes: Int, random: UInt64
    ) throws(StorageError) -> ObjectUpload? {
        // Sync before uploading. If a power failure lost these records locally, their offsets would be reused.
        if recoveryPoint < offsets.upperBound {
            if offsets.upperBound > view.active.base { try sync() } else { try syncSealed() }
        }
        return try withSegments { view throws(StorageError) in
            guard !view.isRemoteOnly(offsets.lowerBound) else { return nil }
            for index in PartitionLog.segmentIndex(holding: offsets.lowerBound, in: view)..<view.segments.count {
                var cursor = SegmentCursor(self, index: index, in: view, access: .mayBlock)
                let first = try locate(offsets.lowerBound, cursor: &cursor)
                if let damage = cursor.skippedDamage, damage.offsets.upperBound > offsets.lowerBound {
                    throw damage.error(in: cursor.segment.path(.log))
                }
                guard let first else { continue }
                let all = min(offsets.lowerBound, first.header.baseOffset)..<offsets.upperBound
                return try object(
                    of: all, at: first.position, in: index, view: view, open: open, chunkBytes: chunkBytes,
                    random: random)
            }
            return nil
        }
    }

    /// The transactions that span `position` in a segment, or the first damaged batch before it.
    private func openTransactions(at position: Int, in index: Int, view: ReadView) throws(StorageError)
        -> OpenTransactions
    {
        func scan(_ index: Int, upTo end: Int, visit: (BatchHeader) -> Void) throws(StorageError) {
            let segment = view.segments[index]
            var scanner = SegmentScanner(try segment.file(), offset: segment.base, fileSize: end)
            while let batch = try scanner.next() { visit(batch.header) }
        }
        let snapshot = try newestSnapshot(upTo: index, in: view)
        var open = snapshot.map { OpenTransactions($0.states) } ?? OpenTransactions()
        if snapshot == nil, view.isRemoteOnly(view.startOffset) {
            // Any transaction that ends in the local log may have begun in the bucket. A surplus marker has no effect.
            for local in view.segments.indices { try scan(local, upTo: view.size(of: local)) { open.assumeOpen($0) } }
        }
        for earlier in (snapshot?.index ?? 0)..<index {
            try scan(earlier, upTo: view.size(of: earlier)) { open.record($0) }
        }
        try scan(index, upTo: position) { open.record($0) }
        return open
    }

    /// Returns the first offset after the damaged batches at the start of `offsets`, or the end of `offsets`. Uses an
    /// exponential search, and treats any storage error as damage. Must run on the thread pool.
    package func endOfDamage(in offsets: Range<Offset>) -> Offset {
        func isDamaged(_ offset: Offset) -> Bool {
            guard offset < offsets.upperBound else { return false }
            do throws(StorageError) {
                _ = try nextObject(of: offset..<offset + 1, open: OpenTransactions(), chunkBytes: .max, random: 0)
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
        of offsets: Range<Offset>, at start: Int, in index: Int, view: ReadView, open: OpenTransactions?,
        chunkBytes: Int, random: UInt64
    ) throws(StorageError) -> ObjectUpload? {
        let segment = view.segments[index]
        let file = try view.segments[index].file()
        var scanner = SegmentScanner(file, from: start, offset: offsets.lowerBound, fileSize: view.size(of: index))
        var metadata = RemoteSegmentMetadata(logStart: view.startOffset, epochs: epochs)
        if let open {
            metadata.openTransactions = open
        } else {
            metadata.openTransactions = try openTransactions(at: start, in: index, view: view)
        }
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
            metadata.openTransactions.record(header)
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
        if time.milliseconds < 0 { time = try segment.lastModified() }
        epoch = metadata.epochs.latest ?? max(epoch, LeaderEpoch(0))
        let name = ObjectName(base: offsets.lowerBound, end: end, epoch: epoch, time: time, random: random)
        return ObjectUpload(name: name, metadata: metadata, file: file, range: start..<start + size)
    }

    /// Whether `object` has fewer bytes than this log's copy of the same batches. False if they are not all on disk and
    /// readable. Must run on the thread pool.
    package func isShort(_ object: ObjectList.Object) -> Bool {
        let name = object.name
        let localSize = try? withSegments { view throws(StorageError) -> Int? in
            guard name.base >= view.segments[0].base, name.end <= view.end,
                epochs.epoch(at: name.end + -1) == name.epoch
            else { return nil }
            var size = 0
            for index in PartitionLog.segmentIndex(holding: name.base, in: view)..<view.segments.count {
                let base = view.segments[index].base
                guard base < name.end else { break }
                var cursor = SegmentCursor(self, index: index, in: view, access: .mayBlock)
                let start = try locate(max(name.base, base), cursor: &cursor)?.position ?? view.size(of: index)
                let end = try locate(name.end, cursor: &cursor)?.position ?? view.size(of: index)
                guard cursor.skippedDamage == nil else { return nil }
                size += end - start
            }
            return size
        }
        return localSize.map { object.size < $0 } ?? false
    }

    /// Returns the offset below which segments have expired under the local retention settings `local`, or nil if none
    /// has. Segments with records at or above `uploaded` are always kept.
    package func localExpiry(_ local: LogConfiguration, now: Timestamp, uploaded: Offset) throws(StorageError)
        -> Offset?
    {
        let view = view
        var retention = Retention(local, now: now, highWatermark: uploaded, startOffset: .zero, size: size)
        var end: Offset?
        for index in view.segments.indices {
            let metadata = try metadata(of: index, in: view)
            guard retention.shouldDelete(metadata) else { break }
            end = metadata.end
        }
        return end
    }

    /// Removes the uploaded, sealed segments below `offset` without changing the log start offset. Their files are
    /// renamed to `.deleted`; the caller removes the returned paths later. Does nothing if the log was truncated since
    /// `truncationCount` was read, or if `id` is no longer the ID in its object keys, because the uploads may then not
    /// cover these records.
    package func removeLocalCopies(below offset: Offset, truncationCount: Int, id: Uuid) throws(StorageError)
        -> [String]
    {
        // Persist the leader epochs and producer state first, because they cannot be rebuilt once the segments are
        // gone.
        try syncSealed()
        return try withMaintenanceLock { () throws(StorageError) in
            let view = view
            let end = min(offset, recoveryPoint)
            let count = view.segments.indices.dropLast().prefix { view.segments[$0 + 1].base <= end }.count
            guard count > 0, view.truncationCount == truncationCount, configuration.remoteId == id else { return [] }
            try TieringMarkerFiles.write(localStart: view.segments[count].base, in: directory, fileSystem: fileSystem)
            readers.withLock { $0.published.hasRemoteRecords = true }
            return try removeFirstSegments(count, of: view)
        }
    }

    /// Updates `local-start-offset` if that file or the first local segments were lost, so that the loss is not detected
    /// again. A full disk postpones this to the next startup.
    package func recordLocalStart() throws(StorageError) {
        guard view.hasRemoteRecords else { return }
        try withMaintenanceLock { () throws(StorageError) in
            let recorded = try TieringMarkerFiles.localStart(in: directory, fileSystem: fileSystem)
            guard max(recorded, startOffset) < localStartOffset else { return }
            do throws(StorageError) {
                try TieringMarkerFiles.write(localStart: localStartOffset, in: directory, fileSystem: fileSystem)
            } catch {
                guard error.isOutOfResources else { throw error }
            }
        }
    }

    /// Advances the log start offset to the first local segment after tiered storage was disabled. The remote records
    /// become unreadable; this call does not delete their objects.
    package func abandonRemoteRecords() throws(StorageError) {
        try withMaintenanceLock { () throws(StorageError) in
            try fileSystem.storage.removeIfPresent(directory + "/" + TieringMarkerFiles.localStartName)
            readers.withLock {
                $0.published.startOffset = $0.published.localStartOffset
                $0.published.hasRemoteRecords = false
            }
        }
    }
}

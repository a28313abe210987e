// The searches of ListOffsets: the first record at or after a timestamp (KIP-79), and the greatest timestamp (KIP-734).

package import Basics
import Bytes
import Environment
import Records

/// A record's timestamp and offset, as ListOffsets returns them.
package struct TimestampedOffset: Hashable, Sendable {
    package var timestamp: Timestamp
    package var offset: Offset

    package init(timestamp: Timestamp, offset: Offset) {
        self.timestamp = timestamp
        self.offset = offset
    }
}

extension PartitionLog {
    /// Finds the first record below `limit` whose timestamp is at least `timestamp`. Throws if damaged batches may have
    /// held it.
    package func firstOffset(
        atOrAfter timestamp: Timestamp, limit: Offset, wait: DiskAccess = .mayBlock
    ) throws(StorageError) -> TimestampedOffset? {
        try withSegments(mayWait: wait == .mayBlock) { view throws(StorageError) in
            let older = try searchBucket(reaching: timestamp, view: view) { chunk throws(StorageError) in
                try firstOffset(chunk, atOrAfter: timestamp, limit: limit, wait: wait)
            }
            if let older { return older }
            return try firstOffset(view, atOrAfter: timestamp, limit: limit, wait: wait)
        }
    }

    private func firstOffset(
        _ view: Published, atOrAfter timestamp: Timestamp, limit: Offset, wait: DiskAccess
    ) throws(StorageError) -> TimestampedOffset? {
        for (index, segment) in view.segments.enumerated() {
            var reading = SegmentReading(self, index: index, in: view, wait: wait)
            if index + 1 < view.segments.count, let last = try segment.lastTimeEntry(mayWait: reading.mayBlock),
                last.timestamp < timestamp
            {
                continue
            }
            var position = try reading.start(
                for: try segment.offset(below: timestamp, mayWait: reading.mayBlock))
            while let found = try reading.next(at: position) {
                guard found.header.baseOffset < limit else { return nil }
                try requireUndamaged(reading.passed, below: found.header.baseOffset, segment: segment, view: view)
                if found.header.maxTimestamp >= timestamp, found.header.lastOffset >= view.startOffset,
                    let record = try firstRecord(&reading, found: found, atOrAfter: timestamp, from: view.startOffset)
                {
                    return record.offset < limit ? record : nil
                }
                position = found.position + found.header.byteCount
            }
            try requireUndamaged(reading.passed, below: limit, segment: segment, view: view)
        }
        return nil
    }

    /// Returns the timestamp of the first record at or above `offset`; nil if there is none. Markers of transactions
    /// are no records. May wait for the disk. For a record in the bucket it is an estimate.
    package func timestamp(ofRecordAt offset: Offset) throws(StorageError) -> Timestamp? {
        try withSegments { view throws(StorageError) in
            if view.isInBucket(offset) { return try requireRemote().timestamp(near: offset) }
            for index in PartitionLog.segmentIndex(holding: offset, in: view)..<view.segments.count {
                var reading = SegmentReading(self, index: index, in: view, wait: .mayBlock)
                var next = try locate(offset, reading: &reading)
                while let found = next {
                    guard found.header.isControl else {
                        return try firstRecord(&reading, found: found, atOrAfter: .none, from: offset)?.timestamp
                            ?? found.header.maxTimestamp
                    }
                    next = try reading.next(at: found.position + found.header.byteCount)
                }
            }
            return nil
        }
    }

    /// Throws if `damage` has offsets between the log start offset and `end`.
    private func requireUndamaged(
        _ damage: Damage?, below end: Offset, segment: Segment, view: Published
    ) throws(StorageError) {
        guard let damage, damage.offsets.lowerBound < end, damage.offsets.upperBound > view.startOffset else { return }
        throw damage.error(in: segment.path(.log))
    }

    /// Finds the first record of a batch that is not older than `timestamp` and not below `start`. With LogAppendTime
    /// all records of a batch have the same timestamp.
    private func firstRecord(
        _ reading: inout SegmentReading, found: (position: Int, header: BatchHeader),
        atOrAfter timestamp: Timestamp, from start: Offset
    ) throws(StorageError) -> TimestampedOffset? {
        let header = found.header
        // Compaction keeps an empty batch if it is the last of a producer, for its sequence number.
        guard header.recordCount > 0 else { return nil }
        if header.isLogAppendTime {
            return TimestampedOffset(timestamp: header.maxTimestamp, offset: max(header.baseOffset, start))
        }
        // A small batch may expand to a hundred megabytes.
        guard reading.mayBlock || header.compressionId == 0 else { throw .file(.wouldBlock) }
        let batch = try reading.batch(at: found.position, header: header)
        do throws(RecordError) {
            // The reader decompresses block by block, so a large batch costs time and no memory.
            var reader = try RecordReader(batch, expansionLimit: .max)
            while let record = try reader.next() {
                if record.timestamp >= timestamp, record.offset >= start {
                    return TimestampedOffset(timestamp: record.timestamp, offset: record.offset)
                }
            }
            return nil
        } catch {
            throw .corrupt(path: reading.segment.path(.log), position: found.position, reason: "\(error)")
        }
    }

    /// Finds the greatest timestamp below `limit` and the first record that has it; nil if no record has a timestamp.
    /// As in Kafka the record may lie below the log start offset, until its segment is deleted.
    package func maxTimestamp(limit: Offset, wait: DiskAccess = .mayBlock) throws(StorageError) -> TimestampedOffset? {
        try withSegments(mayWait: wait == .mayBlock) { view throws(StorageError) in
            let local = try maxTimestamp(view, limit: limit, wait: wait)
            guard view.isInBucket(view.startOffset),
                let older = try requireRemote().maxTimestamp(in: view.startOffset..<view.localStartOffset),
                older >= local?.timestamp ?? .none
            else { return local }
            if let found = try firstOffset(atOrAfter: older, limit: limit, wait: wait) { return found }
            let first = try requireRemote().chunk(holding: view.startOffset)
            return try firstOffset(
                first.view(from: first.offsets.lowerBound), atOrAfter: older, limit: limit, wait: wait) ?? local
        }
    }

    private func maxTimestamp(
        _ view: Published, limit: Offset, wait: DiskAccess
    ) throws(StorageError) -> TimestampedOffset? {
        var best: (index: Int, timestamp: Timestamp, offset: Offset)?
        for (index, segment) in view.segments.enumerated() where segment.base < limit {
            let isActive = index + 1 == view.segments.count
            let newest = isActive ? activeMaximum(of: segment) : nil
            let found = if let newest { newest } else { try sealedMaximum(segment, wait: wait) }
            guard let candidate = found else { continue }
            if candidate.timestamp > best?.timestamp ?? .none {
                best = (index, candidate.timestamp, candidate.offset)
            }
        }
        guard let best else { return nil }
        var reading = SegmentReading(self, index: best.index, in: view, wait: wait)
        guard let found = try locate(best.offset, reading: &reading) else {
            if let damage = reading.passed { throw damage.error(in: reading.segment.path(.log)) }
            return nil
        }
        guard found.header.baseOffset < limit else { return nil }
        guard found.header.recordCount == 0 else {
            return try firstRecord(&reading, found: found, atOrAfter: best.timestamp, from: .zero)
        }
        return try lastRecords(below: found.header.baseOffset, reading: &reading)
    }

    /// A batch without records has a timestamp, too. Then the last one with records stands for the newest, if it is not
    /// far before.
    private func lastRecords(below end: Offset, reading: inout SegmentReading) throws(StorageError)
        -> TimestampedOffset?
    {
        guard reading.mayBlock else { throw .file(.wouldBlock) }
        var end = end
        for _ in 0..<10_000 {
            guard end > reading.segment.base, let found = try locate(end + -1, reading: &reading),
                found.header.baseOffset < end
            else {
                break
            }
            if found.header.recordCount > 0 {
                return try firstRecord(&reading, found: found, atOrAfter: found.header.maxTimestamp, from: .zero)
            }
            end = found.header.baseOffset
        }
        return nil
    }

    private func sealedMaximum(_ segment: Segment, wait: DiskAccess) throws(StorageError) -> TimestampedOffset? {
        guard let entry = try segment.lastTimeEntry(mayWait: wait == .mayBlock) else { return nil }
        return TimestampedOffset(timestamp: entry.timestamp, offset: segment.base + Int64(entry.relativeOffset))
    }
}

// The part of the read-only log check that covers files derived from the batches. The offset, time and transaction
// indexes are compared with `batches`, the headers collected while scanning the segment at `base`. Producer snapshots
// are only checked for being decodable. Problems are added to `report`; nothing is repaired.

import Basics
import Bytes
import Environment
import Records

extension LogCheck {
    private static let rebuildHint = "repair rebuilds it from the batches"

    mutating func checkIndexes(
        _ base: Offset, batches: ScannedBatches, kinds: [SegmentFileKind]
    ) throws(StorageError) {
        for kind in [SegmentFileKind.offsetIndex, .timeIndex] where !kinds.contains(kind) {
            report.findings.append(
                LogFinding(
                    kind == .offsetIndex ? .offsetIndex : .timeIndex,
                    path: directory + "/" + SegmentFiles.name(base, kind: kind),
                    offset: base, text: "is missing; it will be rebuilt at the next startup"))
        }
        if kinds.contains(.offsetIndex) { try checkOffsets(base, batches: batches) }
        if kinds.contains(.timeIndex) { try checkTimes(base, batches: batches) }
        try checkAborted(base, batches: batches, exists: kinds.contains(.transactionIndex))
    }

    private func content(_ base: Offset, kind: SegmentFileKind) throws(StorageError) -> ByteSlice {
        try CheckpointFile.content(directory + "/" + SegmentFiles.name(base, kind: kind), fileSystem: fileSystem)
            ?? .empty
    }

    private mutating func addFinding(
        _ kind: LogFinding.Kind, base: Offset, file: SegmentFileKind, at position: Int, text: String
    ) {
        report.findings.append(
            LogFinding(
                kind, path: directory + "/" + SegmentFiles.name(base, kind: file), position: position, offset: base,
                text: "\(text); \(LogCheck.rebuildHint)"))
    }

    /// Reports only the first wrong entry, since a repair rebuilds the whole index.
    private mutating func checkOffsets(_ base: Offset, batches: ScannedBatches) throws(StorageError) {
        let bytes = try content(base, kind: .offsetIndex)
        let index = OffsetIndex(decoding: bytes)
        var next = 0
        for (number, entry) in index.entries.enumerated() {
            let offset = base + Int64(entry.relativeOffset)
            while next < batches.starts.count, batches.starts[next].position < Int(entry.position) { next += 1 }
            let at = number * OffsetIndex.entrySize
            guard next < batches.starts.count, batches.starts[next].position == Int(entry.position) else {
                return addFinding(
                    .offsetIndex, base: base, file: .offsetIndex, at: at,
                    text: "no batch begins at position \(entry.position)")
            }
            // Kafka writes one entry for several batches that were appended together, with the last offset of all.
            guard batches.starts[next].header.lastOffset <= offset else {
                let last = batches.starts[next].header.lastOffset
                return addFinding(
                    .offsetIndex, base: base, file: .offsetIndex, at: at,
                    text: "the batch at position \(entry.position) ends at \(last), not at \(offset)")
            }
        }
        checkTrailingBytes(
            .offsetIndex, base: base, file: .offsetIndex, bytes: bytes,
            used: index.entries.count * OffsetIndex.entrySize)
    }

    private mutating func checkTimes(_ base: Offset, batches: ScannedBatches) throws(StorageError) {
        let bytes = try content(base, kind: .timeIndex)
        let index = TimeIndex(decoding: bytes)
        var next = 0
        var maxTimestamp = Timestamp.none
        for (number, entry) in index.entries.enumerated() {
            let offset = base + Int64(entry.relativeOffset)
            while next < batches.starts.count, batches.starts[next].header.baseOffset <= offset {
                maxTimestamp = max(maxTimestamp, batches.starts[next].header.maxTimestamp)
                next += 1
            }
            let at = number * TimeIndex.entrySize
            guard next > 0, batches.starts[next - 1].header.lastOffset >= offset else {
                return addFinding(
                    .timeIndex, base: base, file: .timeIndex, at: at, text: "no batch contains offset \(offset)")
            }
            guard maxTimestamp == entry.timestamp else {
                return addFinding(
                    .timeIndex, base: base, file: .timeIndex, at: at,
                    text: "the maximum timestamp up to offset \(offset) is \(maxTimestamp), not \(entry.timestamp)")
            }
        }
        if let newer = batches.starts[next...].first(where: { $0.header.maxTimestamp > maxTimestamp })?.header {
            return addFinding(
                .timeIndex, base: base, file: .timeIndex, at: index.entries.count * TimeIndex.entrySize,
                text: "ends before the timestamp \(newer.maxTimestamp) at offset \(newer.lastOffset)")
        }
        checkTrailingBytes(
            .timeIndex, base: base, file: .timeIndex, bytes: bytes, used: index.entries.count * TimeIndex.entrySize)
    }

    /// Checks the bytes after the last valid entry. Kafka may leave zero padding; anything else is an unordered or
    /// incomplete entry.
    private mutating func checkTrailingBytes(
        _ kind: LogFinding.Kind, base: Offset, file: SegmentFileKind, bytes: ByteSlice, used: Int
    ) {
        guard !bytes.dropFirst(used).array.allSatisfy({ $0 == 0 }) else { return }
        addFinding(kind, base: base, file: file, at: used, text: "entries are out of order or truncated")
    }

    private mutating func checkAborted(_ base: Offset, batches: ScannedBatches, exists: Bool) throws(StorageError) {
        let kind = LogFinding.Kind.transactionIndex
        var entries: [AbortedTransaction] = []
        if exists {
            let bytes = try content(base, kind: .transactionIndex)
            do throws(DecodeError) {
                entries = try TransactionIndex.decode(bytes)
            } catch {
                return addFinding(kind, base: base, file: .transactionIndex, at: 0, text: "\(error)")
            }
        }
        let starts = Dictionary(entries.map { ($0.lastOffset, $0.firstOffset) }, uniquingKeysWith: min)
        for found in batches.aborted {
            guard let start = starts[found.lastOffset], start > found.firstOffset else { continue }
            report.unendedTransactions.append((found.producerId, found.firstOffset..<start))
        }
        if let missing = batches.aborted.first(where: { starts[$0.lastOffset] == nil }) {
            return addFinding(
                kind, base: base, file: .transactionIndex, at: 0,
                text:
                    """
                    is missing the transaction aborted at offset \(missing.lastOffset), so read_committed \
                    consumers would see its records
                    """
            )
        }
        guard
            !report.findings.contains(where: {
                $0.damage != nil && $0.path.hasSuffix(SegmentFiles.name(base, kind: .log))
            })
        else { return }
        let replayed = Dictionary(batches.aborted.map { ($0.lastOffset, $0) }) { first, _ in first }
        for (number, entry) in entries.enumerated() {
            guard
                let text = problem(
                    with: entry, marker: batches.markers[entry.lastOffset], replayed: replayed[entry.lastOffset])
            else { continue }
            return addFinding(
                kind, base: base, file: .transactionIndex, at: number * TransactionIndex.entrySize, text: text)
        }
    }

    /// Compares an index entry with its marker, and with the transaction as the remaining batches show it. The entry's
    /// offsets may be lower, because retention and compaction remove batches.
    private func problem(with entry: AbortedTransaction, marker: ScannedMarker?, replayed: AbortedTransaction?)
        -> String?
    {
        guard let marker, marker.producerId == entry.producerId else {
            return "producer \(entry.producerId) has no transaction marker at offset \(entry.lastOffset)"
        }
        let wrong = "the transaction aborted at offset \(entry.lastOffset) has wrong offsets"
        guard entry.firstOffset > marker.previous, entry.lastStableOffset <= entry.lastOffset + 1 else { return wrong }
        guard let replayed else { return nil }
        // A transaction seems to start earlier if its predecessor's marker is lost.
        let lost = report.gaps + report.findings.compactMap(\.damage?.offsets)
        func isTooHigh(_ listed: Offset, for found: Offset) -> Bool {
            listed > found && !lost.contains { $0.overlaps(found..<entry.lastOffset + 1) }
        }
        return isTooHigh(entry.firstOffset, for: replayed.firstOffset)
            || isTooHigh(entry.lastStableOffset, for: replayed.lastStableOffset) ? wrong : nil
    }

    mutating func checkSnapshot(_ offset: Offset) throws(StorageError) {
        let path = directory + "/" + SegmentFiles.name(offset, kind: .producerSnapshot)
        let bytes = try content(offset, kind: .producerSnapshot)
        do throws(DecodeError) {
            _ = try ProducerSnapshot.decode(bytes)
        } catch {
            report.findings.append(
                LogFinding(
                    .producerSnapshot, path: path, offset: offset,
                    text:
                        """
                        \(error); startup ignores this snapshot and rebuilds the producer state from an older \
                        snapshot and the batches after it
                        """
                ))
        }
    }
}

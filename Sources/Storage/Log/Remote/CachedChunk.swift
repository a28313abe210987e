// A piece of an object in a file of this machine. It is a small segment, so a read of it is a read of a log, and ends
// in `sendfile`.

package import Basics
package import Environment
import Records
package import Synchronization

/// Any thread may call.
package final class CachedChunk: Sendable {
    package let offsets: Range<Offset>
    package let byteCount: Int
    let segment: Segment
    let aborted: [AbortedTransaction]
    /// Whether the last read has reached the end of the piece.
    package let isConsumed = Atomic(false)

    /// Checks the batches in `file`, which are those of the piece with `index` in `object`. Reads all of them, so not
    /// for a loop. `betweenBlocks` runs after each block of the file.
    package init(
        _ file: any File, index: Int, of object: ObjectList.Object, metadata: RemoteSegmentMetadata, path: String,
        fileSystem: any FileSystem,
        betweenBlocks: () -> Void = {}
    ) throws(StorageError) {
        let expectedEnd = index + 1 < metadata.chunks.count ? metadata.chunks[index + 1].base : object.name.end
        let end = min(object.usableEnd, expectedEnd)
        let base = metadata.chunks[index].base
        let size = metadata.range(of: index, in: object).count
        var tail = LogTail(at: base)
        var positions = OffsetIndex()
        var times = TimeIndex()
        var scanner = SegmentScanner(file, offset: base, fileSize: size)
        let configuration = LogConfiguration()
        // No checksum covers base offsets, or notices an object that was cut after a batch.
        var actualEnd = base
        while let batch = try scanner.next() {
            actualEnd = batch.header.nextOffset
            guard batch.header.baseOffset < end else { continue }
            if scanner.position % SegmentBlocks.size < batch.header.byteCount { betweenBlocks() }
            let admission = tail.advance(batch.header, configuration: configuration, mayRoll: false)
            if let entry = admission.offsetEntry { positions.append(entry) }
            if let entry = admission.timeEntry { times.append(entry) }
        }
        guard scanner.cause == nil, actualEnd == expectedEnd, base < end, tail.segmentSize > 0 else {
            let reason = scanner.cause?.description ?? "the object has other offsets than its name says"
            throw .corrupt(path: path, position: metadata.chunks[index].position + scanner.position, reason: reason)
        }
        offsets = base..<end
        byteCount = tail.segmentSize
        aborted = metadata.aborted.filter { $0.lastOffset >= base && $0.firstOffset < end }
        segment = Segment(
            active: file, base: base, directory: path, fileSystem: fileSystem, capacity: byteCount, offsets: positions,
            times: times
        )
    }

    /// The piece as a log that has no records below `start`.
    func view(from start: Offset) -> PartitionLog.Published {
        PartitionLog.Published(segments: [segment], end: offsets.upperBound, activeSize: byteCount, startOffset: start)
    }
}

extension RemoteSegmentMetadata {
    /// The index of the piece with `offset`.
    package func chunk(holding offset: Offset) -> Int { chunks.lastIndex { $0.base <= offset } ?? 0 }

    /// The bytes of a piece in its object.
    package func range(of index: Int, in object: ObjectList.Object) -> Range<Int> {
        let start = chunks[index].position
        return start..<max(start + 1, index + 1 < chunks.count ? chunks[index + 1].position : object.size)
    }
}

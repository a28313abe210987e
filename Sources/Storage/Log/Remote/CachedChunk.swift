// A chunk of a tiered storage object, cached in a local file. It is wrapped as a small segment, so reads use the normal
// log read path, including `sendfile`.
//
// A chunk is a run of whole batches that is downloaded as a unit. Batches at or beyond the object's `usableEnd`, where
// it diverges from this log, are validated but not served.

package import Basics
package import Environment
import Records
package import Synchronization

/// A downloaded and validated chunk. Thread-safe.
package final class CachedChunk: Sendable {
    package let offsets: Range<Offset>
    package let byteCount: Int
    let segment: Segment
    let aborted: [AbortedTransaction]
    /// Whether the last read reached the end of the chunk. `ChunkCache` may evict such a chunk early.
    package let isConsumed = Atomic(false)

    /// Validates and indexes `file`, which holds chunk `index` of `object`. Reads the whole file, so it must not run on
    /// an event loop. `betweenBlocks` is called after each block.
    package init(
        _ file: any File, index: Int, of object: ObjectList.Object, metadata: RemoteSegmentMetadata, path: String,
        fileSystem: any FileSystem, betweenBlocks: () -> Void = {}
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
        // Checksums do not cover base offsets or detect truncation at a batch boundary, so verify the end offset.
        var actualEnd = base
        while let batch = try scanner.next() {
            actualEnd = batch.header.nextOffset
            guard batch.header.baseOffset < end else { continue }
            if scanner.position % BufferedBatchReader.blockSize < batch.header.byteCount { betweenBlocks() }
            let placement = tail.advance(batch.header, configuration: configuration, mayRoll: false)
            if let entry = placement.offsetEntry { positions.append(entry) }
            if let entry = placement.timeEntry { times.append(entry) }
        }
        guard scanner.cause == nil, actualEnd == expectedEnd, base < end, tail.segmentSize > 0 else {
            let reason = scanner.cause?.description ?? "the object's offsets do not match its name or metadata"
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

    /// Presents the chunk as a single-segment log whose start offset is `start`.
    func view(from start: Offset) -> PartitionLog.ReadView {
        PartitionLog.ReadView(segments: [segment], end: offsets.upperBound, activeSize: byteCount, startOffset: start)
    }
}

extension RemoteSegmentMetadata {
    /// The index of the chunk containing `offset`.
    package func chunk(holding offset: Offset) -> Int { chunks.lastIndex { $0.base <= offset } ?? 0 }

    /// The byte range of a chunk within its object.
    package func range(of index: Int, in object: ObjectList.Object) -> Range<Int> {
        let start = chunks[index].position
        return start..<max(start + 1, index + 1 < chunks.count ? chunks[index + 1].position : object.size)
    }
}

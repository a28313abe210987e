// Reads of records that are only in the bucket: those from the log start offset to the first segment.
//
// No read waits for the bucket. One that needs a piece which is not on this machine orders it, and throws `.inBucket`.

package import Basics
import Synchronization

/// What a log knows of its objects. Any thread may call. Functions that throw `.inBucket` have ordered what they lack.
package protocol RemoteRecords: AnyObject, Sendable {
    /// The `truncationCount` of the log whose epochs the objects were compared with.
    var truncationCount: Int { get }
    /// Throws `.corrupt` if no object has the offset.
    func chunk(holding offset: Offset) throws(StorageError) -> CachedChunk
    func hasChunk(holding offset: Offset) -> Bool
    /// The first offset in `range` whose piece may have a record as late as `time`.
    func firstOffset(in range: Range<Offset>, reaching time: Timestamp) throws(StorageError) -> Offset?
    /// The greatest timestamp of the pieces with records of `range`.
    func maxTimestamp(in range: Range<Offset>) throws(StorageError) -> Timestamp?
    /// About the time of the record at `offset`, by the names of the objects alone.
    func timestamp(near offset: Offset) throws(StorageError) -> Timestamp
    /// The first offset from `offset` on that is not known to be in the bucket.
    func uploadedEnd(from offset: Offset) -> Offset
    /// Asks for the upload of all records below `end`, whatever their age. Returns the end that will be uploaded.
    func flush(upTo end: Offset) -> Offset
}

extension PartitionLog {
    /// Nil for a log that keeps nothing in the bucket, and until its objects are looked after.
    package var remote: (any RemoteRecords)? {
        get { readers.withLock { $0.remote?.truncationCount == $0.published.truncationCount ? $0.remote : nil } }
        set { readers.withLock { $0.remote = newValue } }
    }

    func requireRemote() throws(StorageError) -> any RemoteRecords {
        guard let remote else { throw .inBucket }
        return remote
    }

    /// Whether a read at `offset` need not wait for the bucket.
    package func isLocallyAvailable(_ offset: Offset) -> Bool {
        !view.isInBucket(offset) || remote?.hasChunk(holding: offset) ?? false
    }

    /// Runs `body` with the piece that has `offset`. It returns its result, and whether it has read to the end of the
    /// piece.
    func readChunk<Result>(
        holding offset: Offset, of view: Published, body: (Published) throws(LogReadError) -> (Result, isAtEnd: Bool)
    ) throws(LogReadError) -> Result {
        let chunk: CachedChunk
        do throws(StorageError) {
            chunk = try requireRemote().chunk(holding: offset)
        } catch {
            throw .storage(error)
        }
        let (result, isAtEnd) = try body(chunk.view(from: view.startOffset))
        chunk.isConsumed.store(isAtEnd, ordering: .relaxed)
        return result
    }

    /// Returns the aborted transactions with records in the part of `offsets` that is in the bucket, and the offset
    /// behind that part.
    func abortedInBucket(_ offsets: Range<Offset>, view: Published) throws(StorageError) -> (
        [AbortedTransaction], Offset
    ) {
        var found: [AbortedTransaction] = []
        var next = offsets.lowerBound
        while next < offsets.upperBound, view.isInBucket(next) {
            let chunk = try requireRemote().chunk(holding: next)
            found += chunk.aborted.filter {
                $0.lastOffset >= next && $0.firstOffset < offsets.upperBound && !found.contains($0)
            }
            next = chunk.offsets.upperBound
        }
        return (found, next)
    }

    /// Returns what `search` finds first in the pieces that may have a record as late as `time`.
    func searchBucket(
        reaching time: Timestamp, view: Published, search: (Published) throws(StorageError) -> TimestampedOffset?
    ) throws(StorageError) -> TimestampedOffset? {
        var next = view.startOffset
        while view.isInBucket(next) {
            let remote = try requireRemote()
            guard let candidate = try remote.firstOffset(in: next..<view.localStartOffset, reaching: time) else {
                break
            }
            let chunk = try remote.chunk(holding: candidate)
            defer { chunk.isConsumed.store(true, ordering: .relaxed) }
            if let found = try search(chunk.view(from: view.startOffset)) { return found }
            next = chunk.offsets.upperBound
        }
        return nil
    }
}

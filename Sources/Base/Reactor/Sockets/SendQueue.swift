// A connection's ordered queue of unsent data. Makes no system calls.
//
// Invariant: `unsentBytes` is the size of the chunks from `head` on, minus `headBytesSent`. When empty or after
// `freeSent`, the queue retains no sent buffers or files.

import Bytes

struct SendQueue {
    private var chunks: [Outgoing] = []
    /// The number of leading chunks already released. `0 <= freed <= head <= chunks.count`.
    private var freed = 0
    private var head = 0
    private var headBytesSent = 0
    private(set) var unsentBytes = 0

    var isEmpty: Bool { unsentBytes == 0 }

    mutating func append(_ newChunks: [Outgoing]) {
        let added = newChunks.byteCount
        guard added > 0 else { return }
        if unsentBytes == 0 { chunks = newChunks } else { chunks += newChunks }
        unsentBytes += added
    }

    /// The queued data, if it is a single in-memory chunk.
    var singleChunk: ByteSlice? {
        guard chunks.count == 1, headBytesSent == 0, case .bytes(let slice) = chunks[0] else { return nil }
        return slice
    }

    /// The next data to send.
    enum Next {
        /// In-memory chunks, which have been added to the iovec list.
        case gathered
        case file(FileRegion)
        case nothing
    }

    /// Selects up to `limit` bytes to send: either in-memory chunks, which are added to `scratch`, or a file region.
    mutating func next(limit: Int, into scratch: IoVectorList) -> Next {
        scratch.clear()
        guard unsentBytes > 0, limit > 0 else { return .nothing }
        skipEmpty()
        if case .file(let region) = chunks[head] {
            let count = min(region.count - headBytesSent, limit)
            return .file(FileRegion(source: region.source, position: region.position + headBytesSent, count: count))
        }
        var index = head
        var skipped = headBytesSent
        while index < chunks.count, !scratch.isFull, scratch.byteCount < limit, case .bytes(let slice) = chunks[index] {
            let count = min(slice.count - skipped, limit - scratch.byteCount)
            if count > 0 { scratch.append(slice[skipped..<skipped + count]) }
            skipped = 0
            index += 1
        }
        return .gathered
    }

    /// Removes the first `count` bytes, which were sent.
    mutating func advance(_ count: Int) {
        precondition(count <= unsentBytes, "sent more bytes than were queued")
        unsentBytes -= count
        guard unsentBytes > 0 else { return removeAll() }
        headBytesSent += count
        while head < chunks.count, headBytesSent >= chunks[head].count {
            headBytesSent -= chunks[head].count
            head += 1
        }
    }

    /// Releases sent chunks while the rest wait. Separate from `advance` because mutating the array copies it while the
    /// sender still holds a reference.
    mutating func freeSent() {
        for index in freed..<head { chunks[index] = .bytes(.empty) }
        if head >= 64, head * 2 > chunks.count {
            chunks.removeFirst(head)
            head = 0
        }
        freed = head
    }

    mutating func removeAll() {
        chunks = []
        freed = 0
        head = 0
        headBytesSent = 0
        unsentBytes = 0
    }

    private mutating func skipEmpty() {
        while chunks[head].count == 0 { head += 1 }
    }
}

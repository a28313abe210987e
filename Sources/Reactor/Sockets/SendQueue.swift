// The queued data of a connection, in order. A plain value without system calls.
//
// Invariant: `unsentCount` is the size of all pieces without the first `headSent` bytes of the first. An empty queue, and one after
// `freeSent`, keeps no memory and no file for what was sent.

import Bytes

struct SendQueue {
    private var pieces: [Outgoing] = []
    /// `0 <= freed <= head <= pieces.count`
    private var freed = 0
    private var head = 0
    private var headSent = 0
    private(set) var unsentCount = 0

    var isEmpty: Bool { unsentCount == 0 }

    mutating func append(_ more: [Outgoing]) {
        let added = more.byteCount
        guard added > 0 else { return }
        if unsentCount == 0 { pieces = more } else { pieces += more }
        unsentCount += added
    }

    /// The queued data, if that is one piece in memory; otherwise nil.
    var only: ByteSlice? {
        guard pieces.count == 1, headSent == 0, case .bytes(let slice) = pieces[0] else { return nil }
        return slice
    }

    /// The next data to send.
    enum Next {
        /// The pieces in the scratch list.
        case gathered
        case file(FileRegion)
        case nothing
    }

    /// Returns the next pieces in memory, which it adds to `scratch`, or the next file region; at most `limit` bytes.
    mutating func next(limit: Int, into scratch: GatherScratch) -> Next {
        scratch.clear()
        guard unsentCount > 0, limit > 0 else { return .nothing }
        skipEmpty()
        if case .file(let region) = pieces[head] {
            let count = min(region.count - headSent, limit)
            return .file(FileRegion(source: region.source, position: region.position + headSent, count: count))
        }
        var index = head
        var skipped = headSent
        while index < pieces.count, !scratch.isFull, scratch.byteCount < limit, case .bytes(let slice) = pieces[index] {
            let count = min(slice.count - skipped, limit - scratch.byteCount)
            if count > 0 { scratch.append(slice[skipped..<skipped + count]) }
            skipped = 0
            index += 1
        }
        return .gathered
    }

    /// Removes the first `count` bytes, which were sent.
    mutating func advance(_ count: Int) {
        precondition(count <= unsentCount, "no more was sent than there was")
        unsentCount -= count
        guard unsentCount > 0 else { return removeAll() }
        headSent += count
        while head < pieces.count, headSent >= pieces[head].count {
            headSent -= pieces[head].count
            head += 1
        }
    }

    /// Frees the pieces that were sent, since the rest must wait. Not a part of `advance`: a change copies the list while its sender has it.
    mutating func freeSent() {
        for index in freed..<head { pieces[index] = .bytes(.empty) }
        if head >= 64, head * 2 > pieces.count {
            pieces.removeFirst(head)
            head = 0
        }
        freed = head
    }

    mutating func removeAll() {
        pieces = []
        (freed, head, headSent) = (0, 0, 0)
        unsentCount = 0
    }

    private mutating func skipEmpty() {
        while pieces[head].count == 0 { head += 1 }
    }
}

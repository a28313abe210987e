// The shared implementation of `OffsetIndex` and `TimeIndex`: a file of fixed-size, big-endian entries in ascending
// order.
//
// Entries in the file are read through a memory mapping (`FileMapping`). The active segment also keeps a tail in memory:
// the entries that are not written yet, and a few before them, so that reads near the log end need no mapping.
//
//     0                 tailStart             written.count          count
//     | only in the file | in the file and tail | only in the tail    |

package import Bytes
package import Environment

/// An entry of a sparse index.
package protocol SparseIndexEntry: Hashable, Sendable {
    /// The encoded size of an entry.
    static var byteCount: Int { get }
    init(_ bytes: ByteSlice, at position: Int)
    init(_ mapping: StorageMapping, at position: Int) throws(StorageError)
    func write(to writer: inout ByteWriter)
    /// Whether no field is negative.
    var isValid: Bool { get }
    /// Whether all fields are 0. Kafka preallocates index files, so they end in zeros after a crash.
    var isZero: Bool { get }
    /// Whether the entry may follow `last`.
    func follows(_ last: Self) -> Bool
}

/// Identifies the first entries of an index file.
struct IndexPrefix: Hashable, Sendable {
    var count = 0
    /// The CRC-32C of the encoded entries.
    var checksum: UInt32 = 0
}

package struct SparseIndex<IndexEntry: SparseIndexEntry>: Sendable {
    package typealias Entry = IndexEntry
    package static var entrySize: Int { Entry.byteCount }
    /// The number of entries that accumulate before they are written.
    static var blockEntries: Int { 512 }
    /// The number of written entries that stay in the tail.
    private static var retainedEntries: Int { 32 }
    /// With this many entries that cannot be written, the index becomes sparser instead of larger.
    private static var maxUnwrittenEntries: Int { 8 * blockEntries }

    /// The tail, which is the whole index if nothing was written. Empty for a sealed segment.
    package private(set) var entries: [Entry] = []
    private var tailStart = 0
    private(set) var written = IndexPrefix()
    /// Whether the index has a tail. Otherwise it is immutable.
    private(set) var isGrowing = true
    /// May be larger than the file. While the index grows, the mapping is created on demand.
    var mapping: (any FileMapping)?
    /// The value of `count` at which the next block is due.
    private var nextWriteCount = Self.blockEntries
    /// While writes fail, only one in `stride` entries is kept. That has been applied to the first `thinnedCount`
    /// unwritten entries.
    private var stride = 1
    private var thinnedCount = 0
    /// The number of entries covered by one `isResident` call. The system call overhead outweighs the cost of a larger
    /// range.
    private static var entriesPerResidencyCheck: Int { (128 << 10) / entrySize }

    /// An empty index, for an active segment.
    package init() {}

    /// The index of a sealed segment, read through `mapping`.
    package init(mapping: any FileMapping) {
        self.mapping = mapping
        tailStart = mapping.count / Self.entrySize
        isGrowing = false
    }

    /// Continues the index in `file` after at most `limit` entries, or before the first invalid or out-of-order one.
    init(continuing file: any File, limit: Int = .max) throws(StorageError) {
        let size = try file.storage.size()
        let total = min(limit, size / Self.entrySize)
        while count < total {
            let wanted = min(total - count, 8 * Self.blockEntries) * Self.entrySize
            let bytes = try file.storage.read(at: count * Self.entrySize, count: wanted)
            let valid = bytes.prefix(appendValidEntries(of: bytes, fileSize: size))
            recordWrite(IndexPrefix(count: count, checksum: valid.crc32c(continuing: written.checksum)))
            guard valid.count == wanted else { break }
        }
    }

    /// Loads a whole index into memory. Stops at the first invalid or out-of-order entry.
    package init(decoding bytes: ByteSlice) { _ = appendValidEntries(of: bytes, fileSize: bytes.count) }

    /// Returns the number of bytes used.
    private mutating func appendValidEntries(of bytes: ByteSlice, fileSize: Int) -> Int {
        var position = 0
        while position + Self.entrySize <= bytes.count {
            let entry = Entry(bytes, at: position)
            // An all-zero entry is valid if it is the only one in the file: it describes a first record with offset 0.
            guard entry.isValid, entries.last.map(entry.follows) ?? (!entry.isZero || fileSize <= Self.entrySize)
            else {
                break
            }
            entries.append(entry)
            position += Self.entrySize
        }
        return position
    }

    package var count: Int { tailStart + entries.count }

    /// Appends `entry`, unless the index ends with it or with a later one.
    package mutating func append(_ entry: Entry) {
        precondition(isGrowing, "cannot append to a sealed index")
        guard entry.isValid, entries.last.map(entry.follows) ?? true else { return }
        entries.append(entry)
    }

    /// The bytes of the entries that are not written yet.
    package func encoded() -> ByteSlice {
        let unwritten = entries.suffix(count - written.count)
        var writer = ByteWriter(capacity: unwritten.count * Self.entrySize)
        for entry in unwritten { entry.write(to: &writer) }
        return writer.finishSlice()
    }

    // MARK: Writing

    var isWriteDue: Bool { count >= nextWriteCount }

    /// The state of the file after `encoded()` is appended to it.
    var prefixAfterWrite: IndexPrefix {
        IndexPrefix(count: count, checksum: encoded().crc32c(continuing: written.checksum))
    }

    /// Records that the file holds `prefix`, and shortens the tail.
    mutating func recordWrite(_ prefix: IndexPrefix) {
        written = prefix
        nextWriteCount = prefix.count + Self.blockEntries
        stride = 1
        thinnedCount = 0
        let start = max(tailStart, prefix.count - Self.retainedEntries)
        // Copy, so that an idle log does not keep the capacity for a whole block.
        entries = Array(entries.dropFirst(start - tailStart))
        tailStart = start
    }

    /// Postpones the next write by one block, and limits the unwritten entries by dropping some of them. Lookups stay
    /// correct, because the index is sparse and keeps its last entry.
    mutating func recordFailedWrite() {
        let first = written.count - tailStart
        thin(from: first + thinnedCount, keepingOneIn: stride)
        if count - written.count > Self.maxUnwrittenEntries {
            thin(from: first, keepingOneIn: 2)
            stride *= 2
        }
        thinnedCount = count - written.count
        nextWriteCount = count + Self.blockEntries
    }

    private mutating func thin(from start: Int, keepingOneIn step: Int) {
        let kept = entries.indices.filter { $0 < start || (entries.count - 1 - $0) % step == 0 }
        entries = kept.map { entries[$0] }
    }

    /// Reduces the index to its tail, because the file is about to be removed.
    mutating func forgetFile() {
        written.count -= tailStart
        tailStart = 0
    }

    // MARK: Reading

    /// Whether every entry is in the tail or the mapping.
    var isReadable: Bool { tailStart * Self.entrySize <= mapping?.count ?? 0 }

    /// Returns the entry at `index`. Throws `.wouldBlock` if it is not in memory and `mayWait` is false.
    package func entry(at index: Int, mayWait: Bool = true) throws(StorageError) -> Entry {
        var resident = 0..<0
        return try entry(at: index, mayWait: mayWait, resident: &resident)
    }

    /// Returns the entry at `index`. `resident` caches a range of entries known to be in the page cache; the call may
    /// replace it.
    func entry(at index: Int, mayWait: Bool, resident: inout Range<Int>) throws(StorageError) -> Entry {
        guard index < tailStart else { return entries[index - tailStart] }
        let position = index * Self.entrySize
        guard let mapping, position + Self.entrySize <= mapping.count else { throw .file(.wouldBlock) }
        if !mayWait, !resident.contains(index) {
            let start = index / Self.entriesPerResidencyCheck * Self.entriesPerResidencyCheck
            let checked = start..<min(tailStart, mapping.count / Self.entrySize, start + Self.entriesPerResidencyCheck)
            let bytes = checked.lowerBound * Self.entrySize..<checked.upperBound * Self.entrySize
            if mapping.isResident(bytes) {
                resident = checked
            } else if !mapping.isResident(position..<position + Self.entrySize) {
                throw .file(.wouldBlock)
            }
        }
        return try Entry(mapping.storage, at: position)
    }

    /// Returns the last entry; nil if the index is empty.
    package func last(mayWait: Bool = true) throws(StorageError) -> Entry? {
        count == 0 ? nil : try entry(at: count - 1, mayWait: mayWait)
    }

    /// Counts the entries that satisfy `isBelow`, by binary search. They must precede all other entries.
    func count(
        _ mayWait: Bool, resident: inout Range<Int>, where isBelow: (Entry) -> Bool
    ) throws(StorageError) -> Int {
        var low = 0
        var high = count
        if let first = entries.first {
            if isBelow(first) { low = tailStart + 1 } else { high = tailStart }
        }
        while low < high {
            let middle = (low + high) / 2
            if isBelow(try entry(at: middle, mayWait: mayWait, resident: &resident)) {
                low = middle + 1
            } else {
                high = middle
            }
        }
        return low
    }
}

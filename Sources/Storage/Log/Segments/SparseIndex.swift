// The shared implementation of `OffsetIndex` and `TimeIndex`: a file of fixed-size, big-endian entries in ascending
// order.
//
// The active segment's entries are in memory. A sealed segment's index file is memory-mapped (`FileMapping`).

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

package struct SparseIndex<IndexEntry: SparseIndexEntry>: Sendable {
    package typealias Entry = IndexEntry
    package static var entrySize: Int { Entry.byteCount }

    /// The in-memory entries. Empty for a memory-mapped index.
    package private(set) var entries: [Entry] = []
    private var mapping: (any FileMapping)?
    private var mappedEntryCount = 0
    /// The number of entries covered by one `isResident` call. The system call overhead outweighs the cost of a larger
    /// range.
    private static var entriesPerResidencyCheck: Int { (128 << 10) / entrySize }

    /// An empty index, for an active segment.
    package init() {}

    /// The index of a sealed segment, read through `mapping`.
    package init(mapping: any FileMapping) {
        self.mapping = mapping
        mappedEntryCount = mapping.count / Self.entrySize
    }

    /// Loads an index into memory for appending. Stops at the first invalid or out-of-order entry.
    package init(decoding bytes: ByteSlice) {
        var position = 0
        while position + Self.entrySize <= bytes.count {
            let entry = Entry(bytes, at: position)
            // An all-zero entry is valid if it is the only one in the file: it describes a first record with offset 0.
            guard entry.isValid, entries.last.map(entry.follows) ?? (!entry.isZero || bytes.count <= Self.entrySize)
            else {
                break
            }
            entries.append(entry)
            position += Self.entrySize
        }
    }

    /// Whether the index is memory-mapped. A mapped index is immutable, and reading it may block on disk I/O.
    var isMapped: Bool { mapping != nil }

    package var count: Int { mapping == nil ? entries.count : mappedEntryCount }

    /// Appends `entry`, unless the index ends with it or with a later one.
    package mutating func append(_ entry: Entry) {
        precondition(mapping == nil, "cannot append to a sealed index")
        guard entry.isValid, entries.last.map(entry.follows) ?? true else { return }
        entries.append(entry)
    }

    /// The bytes of the file.
    package func encoded() -> ByteSlice {
        var writer = ByteWriter(capacity: entries.count * Self.entrySize)
        for entry in entries { entry.write(to: &writer) }
        return writer.finishSlice()
    }

    // MARK: Reading

    /// Returns the entry at `index`. Throws `.wouldBlock` if it is not in memory and `mayWait` is false.
    package func entry(at index: Int, mayWait: Bool = true) throws(StorageError) -> Entry {
        var resident = 0..<0
        return try entry(at: index, mayWait: mayWait, resident: &resident)
    }

    /// Returns the entry at `index`. `resident` caches a range of entries known to be in the page cache; the call may
    /// replace it.
    func entry(at index: Int, mayWait: Bool, resident: inout Range<Int>) throws(StorageError) -> Entry {
        guard let mapping else { return entries[index] }
        let position = index * Self.entrySize
        if !mayWait, !resident.contains(index) {
            let start = index / Self.entriesPerResidencyCheck * Self.entriesPerResidencyCheck
            let checked = start..<min(count, start + Self.entriesPerResidencyCheck)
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

// The two sparse indexes of a segment, `OffsetIndex` and `TimeIndex`: a file of entries of one size, big-endian and
// ascending.
//
// The entries of the active segment are in memory; the file of a sealed segment is read through a window.

package import Bytes
package import Environment

/// An entry of a sparse index.
package protocol SparseIndexEntry: Hashable, Sendable {
    /// Its size in the file.
    static var byteCount: Int { get }
    init(_ bytes: ByteSlice, at position: Int)
    init(_ window: StorageWindow, at position: Int) throws(StorageError)
    func write(to writer: inout ByteWriter)
    /// Whether no field is negative.
    var isPossible: Bool { get }
    /// Whether all fields are 0, as at the end of a file after a crash of Kafka, which allocates the whole file in
    /// advance.
    var isZero: Bool { get }
    /// Whether the entry may follow `last`.
    func follows(_ last: Self) -> Bool
}

package struct SparseIndex<IndexEntry: SparseIndexEntry>: Sendable {
    package typealias Entry = IndexEntry
    package static var entrySize: Int { Entry.byteCount }

    package private(set) var entries: [Entry] = []
    private var window: (any ReadWindow)?
    private var windowEntryCount = 0
    /// The number of entries that one call of `isResident` covers: the system call costs more than the range.
    private static var askedAtOnce: Int { (128 << 10) / entrySize }

    /// An empty index, for an active segment.
    package init() {}

    /// The index of a sealed segment, read through `window`.
    package init(window: any ReadWindow) {
        self.window = window
        windowEntryCount = window.count / Self.entrySize
    }

    /// Loads an index into memory, to append to it. Ignores the rest from the first invalid or unordered entry on.
    package init(decoding bytes: ByteSlice) {
        var position = 0
        while position + Self.entrySize <= bytes.count {
            let entry = Entry(bytes, at: position)
            // A single entry of zeros is one: a first record with offset 0.
            guard entry.isPossible, entries.last.map(entry.follows) ?? (!entry.isZero || bytes.count <= Self.entrySize)
            else {
                break
            }
            entries.append(entry)
            position += Self.entrySize
        }
    }

    /// Whether entries are read through a window. Such an index does not grow, and a read may wait for the disk.
    var isMapped: Bool { window != nil }

    package var count: Int { window == nil ? entries.count : windowEntryCount }

    /// Appends `entry`, unless the index ends with it or with a later one.
    package mutating func append(_ entry: Entry) {
        precondition(window == nil, "a sealed index does not grow")
        guard entry.isPossible, entries.last.map(entry.follows) ?? true else { return }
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

    /// Returns the entry at `index`. `resident` is the range of entries that are known to be in memory; the call
    /// extends it.
    func entry(at index: Int, mayWait: Bool, resident: inout Range<Int>) throws(StorageError) -> Entry {
        guard let window else { return entries[index] }
        let position = index * Self.entrySize
        if !mayWait, !resident.contains(index) {
            let start = index / Self.askedAtOnce * Self.askedAtOnce
            let asked = start..<min(count, start + Self.askedAtOnce)
            let bytes = asked.lowerBound * Self.entrySize..<asked.upperBound * Self.entrySize
            if window.isResident(bytes) {
                resident = asked
            } else if !window.isResident(position..<position + Self.entrySize) {
                throw .file(.wouldBlock)
            }
        }
        return try Entry(window.storage, at: position)
    }

    /// Returns the last entry; nil if the index is empty.
    package func last(mayWait: Bool = true) throws(StorageError) -> Entry? {
        count == 0 ? nil : try entry(at: count - 1, mayWait: mayWait)
    }

    /// The number of entries for which `isBelow` returns true. They stand before all others.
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

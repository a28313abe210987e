// One segment of a log: its .log file, how much of it readers may see, and its two indexes.
//
// The active segment grows at its end only. A read ends at the published size, never at that of the file. A sealed
// segment does not change.

package import Basics
import Bytes
package import Environment
import Records
import Synchronization

/// A segment, shared by the log and its readers. Its files are closed with the last reference, or when a sealed segment
/// is idle.
package final class Segment: Sendable {
    package let base: Offset
    let store: any SegmentStore
    /// The file system of a local store; nil for any other.
    private let localFiles: (any FileSystem)?
    let handles: SegmentHandles?
    /// Whether the files were used since the last call of `wasUsed`.
    private let isUsed = Atomic(false)
    let state: Mutex<State>
    /// The size of the window, which covers the segment as it grows.
    let capacity: Int
    /// The end of the space that the file system has given for further batches; `Int.max` if it gives none.
    let allocatedEnd = Atomic(0)
    /// The bytes that were in the file at the start. They are verified before a read returns them.
    let foundSize: Int

    struct State {
        /// Nil while the file of a sealed segment is closed.
        var file: (any File)?
        var offsets: OffsetIndex?
        var times: TimeIndex?
        /// Nil until the .txnindex file was read.
        var aborted: [AbortedTransaction]?
        var window: (any ReadWindow)?
        /// Bytes of a sealed segment.
        var size: Int
        /// Of a sealed segment; nil until it is needed.
        var largestTimestamp: Timestamp?
        /// Greatest timestamp of the first batch of a sealed segment; nil until it is needed.
        var firstTimestamp: Timestamp?
        /// The files may be renamed or removed: open files stay open, and no other is opened.
        var areFilesClosed = false
        /// `SegmentHandles` must not close the files.
        var staysOpen = false
        /// The segment is sealed and synced: its files may be closed and opened again.
        var mayClose: Bool
        /// The segment is in the list of `SegmentHandles`.
        var isListed = false
        var verifiedRanges: VerifiedRanges
        var residentBytes: ResidentBytes

        init(size: Int = 0, mayClose: Bool = false, foundSize: Int) {
            self.size = size
            self.mayClose = mayClose
            verifiedRanges = VerifiedRanges(foundSize: foundSize)
            residentBytes = ResidentBytes(from: foundSize)
        }
    }

    /// An active segment, with its indexes in memory. The first `foundSize` bytes are not verified yet.
    package init(
        active file: any File, base: Offset, directory: String, fileSystem: any FileSystem, capacity: Int,
        offsets: OffsetIndex = OffsetIndex(), times: TimeIndex = TimeIndex(), aborted: [AbortedTransaction] = [],
        foundSize: Int = 0, handles: SegmentHandles? = nil
    ) {
        self.handles = handles
        self.base = base
        store = LocalSegmentStore(directory: directory, fileSystem: fileSystem)
        localFiles = fileSystem
        self.capacity = capacity
        self.foundSize = foundSize
        var state = State(foundSize: foundSize)
        state.file = file
        state.offsets = offsets
        state.times = times
        state.aborted = aborted
        self.state = Mutex(state)
    }

    /// A sealed segment with synced files, which are opened when they are first needed. `isChecked` says that this
    /// process wrote it.
    package init(
        sealedAt size: Int, base: Offset, in store: any SegmentStore, isChecked: Bool = false,
        handles: SegmentHandles? = nil
    ) {
        self.handles = handles
        self.base = base
        self.store = store
        localFiles = (store as? LocalSegmentStore)?.fileSystem
        capacity = size
        foundSize = isChecked ? 0 : size
        state = Mutex(State(size: size, mayClose: true, foundSize: foundSize))
    }

    // MARK: Files

    /// For all that writes.
    private var fileSystem: any FileSystem {
        guard let localFiles else { preconditionFailure("only local segments are written") }
        return localFiles
    }

    /// The .log file, opened if it is not open.
    package func file() throws(StorageError) -> any File {
        try opened(
            part: { $0.file }, or: { () throws(StorageError) in try store.open(base, kind: .log, mayChange: true) }
        ) {
            $0.file = $1
        }
    }

    /// Returns what `part` finds open; otherwise calls `open`, and `keep` to store the result. `open` runs without the
    /// lock, since it may wait for the disk, and event loops take the lock.
    func opened<Value>(
        byName: Bool = true, part: (State) -> Value?, or open: () throws(StorageError) -> Value,
        keep: (inout State, Value) -> Void
    ) throws(StorageError) -> Value {
        isUsed.store(true, ordering: .relaxed)
        if let known = state.withLock({ part($0) }) { return known }
        let created: Result<Value, StorageError>
        do throws(StorageError) {
            created = .success(try open())
        } catch {
            created = .failure(error)
        }
        return try listing { state throws(StorageError) in
            // Another thread may have opened it. And after `closeFiles` the opened file may be that of another segment.
            if let known = part(state) { return known }
            guard !byName || !state.areFilesClosed else { throw .closed }
            let value = try created.get()
            keep(&state, value)
            return value
        }
    }

    /// Runs `body`, and adds the segment to the list of `SegmentHandles` if it has open files now that may be closed.
    private func listing<Result>(
        _ body: (inout State) throws(StorageError) -> Result
    ) throws(StorageError) -> Result {
        var isNew = false
        defer { if isNew { handles?.add(self) } }
        return try state.withLock { state throws(StorageError) in
            defer {
                isNew = state.mayClose && !state.isListed && !state.staysOpen && state.isOpen
                if isNew { state.isListed = true }
            }
            return try body(&state)
        }
    }

    /// Whether the files were used since the last call.
    var wasUsed: Bool { isUsed.exchange(false, ordering: .relaxed) }

    /// Closes the files until they are needed again. Does nothing after `closeFiles`.
    func close() {
        let dropped = state.withLock { state -> State.Files? in
            state.isListed = false
            return state.mayClose && !state.staysOpen ? state.removeFiles() : nil
        }
        _ = dropped
    }

    /// Records that the segment is sealed and synced: from now on its files may be closed.
    package func allowClosing() {
        try? listing { state throws(StorageError) in state.mayClose = true }
    }

    /// Whether idle files may be closed.
    package var mayClose: Bool { state.withLock { $0.mayClose } }

    /// Forbids opening further files of the segment; open ones stay open. To be called before the files are renamed or
    /// removed. A read that needs another file throws `.closed`, and is repeated with the segments that the log has
    /// then.
    package func closeFiles() {
        state.withLock { state in
            state.areFilesClosed = true
            state.staysOpen = true
        }
    }

    /// Undoes `closeFiles`, since the files were not renamed.
    func reopenFiles() {
        state.withLock { state in
            state.areFilesClosed = false
            state.staysOpen = false
        }
    }

    /// The size of the sealed segment.
    package var sealedSize: Int { state.withLock { $0.size } }

    /// Sets the size of the segment, which is sealed next.
    package func setSealedSize(_ size: Int) { state.withLock { $0.size = size } }

    private static let indexKinds: [SegmentFileKind] = [.offsetIndex, .timeIndex, .transactionIndex]

    package func path(_ kind: SegmentFileKind) -> String { store.path(base, kind: kind) }

    /// Adds the index entries of a published batch.
    package func addEntries(_ admission: LogTail.Admission) {
        guard admission.offsetEntry != nil || admission.timeEntry != nil else { return }
        state.withLock { state in
            if let entry = admission.offsetEntry { state.offsets?.append(entry) }
            if let entry = admission.timeEntry { state.times?.append(entry) }
        }
    }

    /// Adds a transaction whose abort marker is published in this segment.
    package func addAborted(_ transaction: AbortedTransaction) {
        state.withLock { $0.aborted?.append(transaction) }
    }

    /// Returns the transactions whose abort markers are in this segment. Throws `.wouldBlock` if it must read the file
    /// and `mayWait` is false.
    package func abortedTransactions(mayWait: Bool = true) throws(StorageError) -> [AbortedTransaction] {
        if let aborted = state.withLock({ $0.aborted }) { return aborted }
        guard mayWait else { throw .file(.wouldBlock) }
        let path = path(.transactionIndex)
        var found: [AbortedTransaction] = []
        if let content = try store.content(base, kind: .transactionIndex) {
            do throws(DecodeError) {
                found = try TransactionIndex.decode(content)
            } catch {
                throw .malformed(path: path, reason: "\(error)")
            }
        }
        return try state.withLock { state throws(StorageError) in
            if let known = state.aborted { return known }
            guard !state.areFilesClosed else { throw .closed }
            state.aborted = found
            return found
        }
    }

    /// Adds `lastTimeEntry` to the time index, and writes all indexes to their files.
    package func writeIndexes(endingWith lastTimeEntry: TimeIndex.Entry?) throws(StorageError) {
        let (offsets, times, aborted) = state.withLock { state in
            if let lastTimeEntry { state.times?.append(lastTimeEntry) }
            return (state.offsets, state.times, state.aborted)
        }
        guard let offsets, let times else { return }
        try writeIndex(offsets.encoded(), kind: .offsetIndex)
        try writeIndex(times.encoded(), kind: .timeIndex)
        guard let aborted else { return }
        guard aborted.isEmpty else { return try writeIndex(TransactionIndex.encode(aborted), kind: .transactionIndex) }
        // The file may be of records that were lost in a crash, and must not count for the ones that replaced them.
        let old = path(.transactionIndex)
        try fileSystem.storage.removeIfPresent(old)
    }

    private func writeIndex(_ bytes: ByteSlice, kind: SegmentFileKind) throws(StorageError) {
        let file = try fileSystem.storage.open(path(kind), mode: .replace)
        try file.storage.write([bytes], at: 0)
    }

    /// Syncs the .log file, and those of the indexes for a sealed segment: the next start trusts them below the
    /// recovery point.
    package func sync(withIndexes: Bool) throws(StorageError) {
        try file().storage.sync()
        guard withIndexes else { return }
        for kind in Segment.indexKinds where try fileSystem.storage.attributes(path(kind)) != nil {
            try fileSystem.storage.open(path(kind), mode: .update).storage.sync()
        }
    }

    /// Keeps the indexes in memory after a failed write of their files, and removes these, so that the next start
    /// rebuilds them.
    package func keepIndexesInMemory() {
        state.withLock { $0.staysOpen = true }
        for kind in Segment.indexKinds { try? fileSystem.remove(path(kind)) }
    }

    /// Frees the index entries in memory. From now on searches read the index files.
    package func seal() {
        state.withLock { state in
            state.offsets = nil
            state.times = nil
        }
    }

    /// Opens all files of the segment, and keeps them open: reads go on after the files were renamed, also if the
    /// replacement of the segment fails half way.
    func openAll() throws(StorageError) {
        state.withLock { $0.staysOpen = true }
        _ = try file()
        try withOffsets(mayWait: true) { _ in }
        try withTimes(mayWait: true) { _ in }
        _ = try abortedTransactions()
    }

    /// Returns the greatest timestamp of a sealed segment; that of the last change of its file if no record has one. A
    /// time index that was closed is closed again, since retention needs this of every segment.
    package func largestTimestamp() throws(StorageError) -> Timestamp {
        if let known = state.withLock({ $0.largestTimestamp }) { return known }
        let isOpen = state.withLock { $0.times != nil }
        let last = try withTimes(mayWait: true) { index throws(StorageError) in try index.last() }
        let timestamp = if let last { last.timestamp } else { try lastChange() }
        state.withLock { state in
            state.largestTimestamp = timestamp
            if !isOpen, !state.areFilesClosed { state.times = nil }
        }
        return timestamp
    }

    /// Returns the greatest timestamp of the first batch; nil if the file does not begin with a batch. A file that was
    /// closed is closed again, since compaction needs this of every segment.
    func firstTimestamp(isSealed: Bool) throws(StorageError) -> Timestamp? {
        let (known, open) = state.withLock { ($0.firstTimestamp, $0.file) }
        if let known { return known }
        let head: ByteSlice
        do throws(StorageError) {
            let file = if let open { open } else { try store.open(base, kind: .log, mayChange: false) }
            head = try file.storage.read(at: 0, count: BatchHeader.size)
        } catch {
            throw state.withLock { $0.areFilesClosed } ? .closed : error
        }
        return try state.withLock { state throws(StorageError) in
            // After `closeFiles` the opened file may be that of another segment.
            guard open != nil || !state.areFilesClosed else { throw .closed }
            let found = BatchHeader(head)?.maxTimestamp
            if isSealed { state.firstTimestamp = found }
            return found
        }
    }

    /// The time of the last change of the .log file.
    package func lastChange() throws(StorageError) -> Timestamp {
        try store.lastChange(base) ?? Timestamp(milliseconds: .max)
    }
}

extension Segment.State {
    struct Files {
        var file: (any File)?
        var window: (any ReadWindow)?
        var offsets: OffsetIndex?
        var times: TimeIndex?
    }

    var isOpen: Bool { file != nil || window != nil || offsets != nil || times != nil }

    /// Removes the open files of a sealed segment and returns them. The caller drops them after it has released the
    /// lock.
    mutating func removeFiles() -> Files {
        defer {
            file = nil
            window = nil
            offsets = nil
            times = nil
            residentBytes = ResidentBytes(from: .max)
        }
        return Files(file: file, window: window, offsets: offsets, times: times)
    }
}

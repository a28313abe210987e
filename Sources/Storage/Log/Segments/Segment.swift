// One log segment: its .log file, published size, offset index and time index.
//
// The active segment is append-only, and sealed segments are immutable. Reads stop at the published size rather than
// the file size.
//
// The published size covers the batches visible to readers. The log tracks it for the active segment. `SegmentHandles`
// limits how many sealed segments keep their files open.

package import Basics
import Bytes
package import Environment
import Records
import Synchronization

/// A segment, shared by the log and its readers. Its files are closed when the last reference is released or when a
/// sealed segment is idle.
package final class Segment: Sendable {
    package let base: Offset
    let store: any SegmentStore
    /// The file system for writes. Nil only if a test supplies a store other than `LocalSegmentStore`.
    private let localFileSystem: (any FileSystem)?
    let handles: SegmentHandles?
    /// Whether the files were used since the last call of `wasUsed`.
    private let isUsed = Atomic(false)
    let state: Mutex<State>
    /// Held while index files are written. `state` may be locked inside it.
    let indexFilesLock = Mutex(())
    /// The size of the memory mapping, which is large enough for the segment to grow into.
    let capacity: Int
    /// The end of the preallocated space, or `Int.max` if preallocation has failed.
    let allocatedEnd = Atomic(0)
    /// The number of unverified bytes already in the file when it was loaded. They are verified before a read returns
    /// them.
    let preexistingSize: Int

    struct State {
        /// Nil while the file of a sealed segment is closed.
        var file: (any File)?
        var offsets: OffsetIndex?
        var times: TimeIndex?
        /// Nil until the .txnindex file was read.
        var aborted: [AbortedTransaction]?
        var mapping: (any FileMapping)?
        /// The size of a sealed segment, in bytes.
        var size: Int
        /// The maximum timestamp of a sealed segment, loaded lazily.
        var maxTimestamp: TimestampedOffset?
        /// The maximum timestamp of a sealed segment's first batch, loaded lazily.
        var firstTimestamp: Timestamp?
        /// The files may have been renamed or removed. Open files stay open, but no more may be opened by path.
        var arePathsInvalid = false
        /// `SegmentHandles` must not close the files.
        var isPinnedOpen = false
        var areIndexFilesAbandoned = false
        /// The segment is sealed and synced: its files may be closed and opened again.
        var mayClose: Bool
        /// `SegmentHandles` is tracking the segment.
        var isTracked = false
        /// The segment's size at its last `RecoveryCheckpoint`, and the size of that file; 0 if unknown.
        var checkpointed = (size: 0, fileSize: 0)
        var reclamation = ReclamationState.untouched
        var verifiedRanges: VerifiedRanges
        var residentBytes: ResidentBytes

        init(size: Int = 0, mayClose: Bool = false, preexistingSize: Int) {
            self.size = size
            self.mayClose = mayClose
            verifiedRanges = VerifiedRanges(preexistingSize: preexistingSize)
            residentBytes = ResidentBytes(from: preexistingSize)
        }
    }

    /// An active segment, whose indexes can grow. The first `preexistingSize` bytes are not verified yet.
    package init(
        active file: any File, base: Offset, directory: String, fileSystem: any FileSystem, capacity: Int,
        offsets: OffsetIndex = OffsetIndex(), times: TimeIndex = TimeIndex(), aborted: [AbortedTransaction] = [],
        preexistingSize: Int = 0, handles: SegmentHandles? = nil
    ) {
        self.handles = handles
        self.base = base
        store = LocalSegmentStore(directory: directory, fileSystem: fileSystem)
        localFileSystem = fileSystem
        self.capacity = capacity
        self.preexistingSize = preexistingSize
        var state = State(preexistingSize: preexistingSize)
        state.file = file
        state.offsets = offsets
        state.times = times
        state.aborted = aborted
        self.state = Mutex(state)
    }

    /// A sealed, synced segment whose files are opened lazily. `isVerified` means that this process wrote it, so it
    /// needs no verification.
    package init(
        sealedAt size: Int, base: Offset, in store: any SegmentStore, isVerified: Bool = false,
        handles: SegmentHandles? = nil
    ) {
        self.handles = handles
        self.base = base
        self.store = store
        localFileSystem = (store as? LocalSegmentStore)?.fileSystem
        capacity = size
        preexistingSize = isVerified ? 0 : size
        state = Mutex(State(size: size, mayClose: true, preexistingSize: preexistingSize))
    }

    // MARK: Files

    /// The file system for writes. Only local segments are writable.
    var fileSystem: any FileSystem {
        guard let localFileSystem else { preconditionFailure("only local segments are writable") }
        return localFileSystem
    }

    /// Returns the .log file, opening it if necessary.
    package func file() throws(StorageError) -> any File {
        try cachedOrOpen(
            cached: { $0.file }, or: { () throws(StorageError) in try store.open(base, kind: .log, isWritable: true) }
        ) {
            $0.file = $1
        }
    }

    /// Returns the cached value from `cached`, or calls `open` and caches the result through `cache`. `open` runs
    /// without the lock, because it may block on disk I/O and event loops take the lock.
    func cachedOrOpen<Value>(
        byName: Bool = true, cached: (State) -> Value?, or open: () throws(StorageError) -> Value,
        cache: (inout State, Value) -> Void
    ) throws(StorageError) -> Value {
        isUsed.store(true, ordering: .relaxed)
        if let existing = state.withLock({ cached($0) }) { return existing }
        let created: Result<Value, StorageError>
        do throws(StorageError) {
            created = .success(try open())
        } catch {
            created = .failure(error)
        }
        return try withStateTrackingHandles { state throws(StorageError) in
            // Another thread may have opened it first. After `invalidatePaths`, the path may also refer to a different
            // segment.
            if let existing = cached(state) { return existing }
            guard !byName || !state.arePathsInvalid else { throw .closed }
            let value = try created.get()
            cache(&state, value)
            return value
        }
    }

    /// Runs `body` under the lock, then registers the segment with `SegmentHandles` if it now has open files that may
    /// be closed.
    func withStateTrackingHandles<Result>(
        _ body: (inout State) throws(StorageError) -> Result
    ) throws(StorageError) -> Result {
        var isNew = false
        defer { if isNew { handles?.add(self) } }
        return try state.withLock { state throws(StorageError) in
            defer {
                let isClosable = state.mayClose ? state.isOpen : state.hasGrowingMapping
                isNew = isClosable && !state.isTracked && !state.isPinnedOpen
                if isNew { state.isTracked = true }
            }
            return try body(&state)
        }
    }

    /// Whether the files were used since the last read of this property. Reading it clears the flag.
    var wasUsed: Bool { isUsed.exchange(false, ordering: .relaxed) }

    /// Closes the files until they are needed again. Until the segment is sealed and synced, only its indexes are
    /// unmapped. Nothing is closed if the segment is pinned open, for example by `invalidatePaths`.
    func close() {
        let dropped = state.withLock { state -> State.Files? in
            state.isTracked = false
            guard !state.isPinnedOpen else { return nil }
            return state.mayClose ? state.takeOpenFiles() : state.takeGrowingMappings()
        }
        _ = dropped
    }

    /// Records that the segment is sealed and synced: from now on its files may be closed.
    package func allowClosing() {
        try? withStateTrackingHandles { state throws(StorageError) in state.mayClose = true }
    }

    /// Whether idle files may be closed.
    package var mayClose: Bool { state.withLock { $0.mayClose } }

    /// Prevents the segment from opening more files; open ones stay open. Call before renaming or removing the files. A
    /// read that needs another file throws `.closed` and is retried with the log's current segments.
    package func invalidatePaths() {
        state.withLock { state in
            state.arePathsInvalid = true
            state.isPinnedOpen = true
        }
    }

    /// Undoes `invalidatePaths` after a failed rename.
    func restorePaths() {
        state.withLock { state in
            state.arePathsInvalid = false
            state.isPinnedOpen = state.areIndexFilesAbandoned
        }
    }

    /// The size of the sealed segment.
    package var sealedSize: Int { state.withLock { $0.size } }

    /// Sets the final size and maximum timestamp just before the segment is sealed.
    package func setEnd(_ tail: LogTail) {
        state.withLock { state in
            state.size = tail.segmentSize
            state.maxTimestamp = TimestampedOffset(timestamp: tail.maxTimestamp, offset: tail.maxTimestampOffset)
        }
    }

    package func path(_ kind: SegmentFileKind) -> String { store.path(base, kind: kind) }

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
            if let existing = state.aborted { return existing }
            guard !state.arePathsInvalid else { throw .closed }
            state.aborted = found
            return found
        }
    }

    /// Syncs the .log file and, for a sealed segment, the index files, which startup trusts below the recovery point.
    package func sync(withIndexes: Bool) throws(StorageError) {
        try file().storage.sync()
        if withIndexes { try syncIndexes() }
    }

    /// Opens all of the segment's files and keeps them open, so that reads continue after a rename, even if a segment
    /// swap fails midway.
    func openAll() throws(StorageError) {
        try pinIndexes()
        _ = try file()
        _ = try abortedTransactions()
    }

    /// Undoes `openAll`, unless the files could not be opened again.
    func closeAll() {
        state.withLock { $0.isPinnedOpen = $0.arePathsInvalid || $0.areIndexFilesAbandoned }
        close()
    }

    /// Returns the first batch's maximum timestamp, or nil if the file does not start with a batch. Compaction calls
    /// this for every segment, so a file opened here is closed again.
    func firstTimestamp(isSealed: Bool) throws(StorageError) -> Timestamp? {
        let (existing, open) = state.withLock { ($0.firstTimestamp, $0.file) }
        if let existing { return existing }
        let head: ByteSlice
        do throws(StorageError) {
            let file = if let open { open } else { try store.open(base, kind: .log, isWritable: false) }
            head = try file.storage.read(at: 0, count: BatchHeader.size)
        } catch {
            throw state.withLock { $0.arePathsInvalid } ? .closed : error
        }
        return try state.withLock { state throws(StorageError) in
            // After `invalidatePaths`, the path may refer to a different segment.
            guard open != nil || !state.arePathsInvalid else { throw .closed }
            let found = BatchHeader(head)?.maxTimestamp
            if isSealed { state.firstTimestamp = found }
            return found
        }
    }

    /// The modification time of the .log file. If the file is missing, returns the maximum timestamp, which never
    /// expires.
    package func lastModified() throws(StorageError) -> Timestamp {
        try store.lastModified(base) ?? Timestamp(milliseconds: .max)
    }
}

extension Segment.State {
    struct Files {
        var file: (any File)?
        var mapping: (any FileMapping)?
        var offsets: OffsetIndex?
        var times: TimeIndex?
    }

    var isOpen: Bool { file != nil || mapping != nil || offsets != nil || times != nil }

    var hasGrowingMapping: Bool { offsets?.isGrowing == true && (offsets?.mapping != nil || times?.mapping != nil) }

    /// Removes the mappings of growing indexes and returns them, like `takeOpenFiles`.
    mutating func takeGrowingMappings() -> Files? {
        guard hasGrowingMapping else { return nil }
        defer {
            offsets?.mapping = nil
            times?.mapping = nil
        }
        return Files(offsets: offsets, times: times)
    }

    /// Removes the open files of a sealed segment and returns them. The caller drops them after it has released the
    /// lock.
    mutating func takeOpenFiles() -> Files {
        defer {
            file = nil
            mapping = nil
            offsets = nil
            times = nil
            residentBytes = ResidentBytes(from: .max)
        }
        return Files(file: file, mapping: mapping, offsets: offsets, times: times)
    }
}

// Repair of a partition directory, while no broker uses it.
//
// Order, so that a crash at any point loses nothing: first copy the damaged bytes to a file and sync it; then write the
// segment again without them and replace it as compaction does (`SegmentSwap`), or truncate it; last rebuild the
// derived files from the batches. A second run continues after an interruption.
//
// In the end all files of the log are synced. The caller must write the log end offset as recovery point, since
// recovery takes a gap above that for lost records.

package import Basics
import Bytes
package import Environment
import Records

package struct LogRepair {
    package enum Mode: Hashable, Sendable {
        /// Removes damaged bytes. All good batches keep their offsets, so a gap remains.
        case dropDamaged
        /// Truncates the log at the first damage.
        case truncate
    }

    /// The suffix of files with removed bytes.
    package static let savedSuffix = KeptFiles.suffix

    /// Finishes an interrupted replacement of segments, or undoes it if the new segment is damaged. To be called before
    /// the check. Returns what was undone, one line each.
    @discardableResult
    package static func finishInterrupted(
        _ directory: String, fileSystem: any FileSystem
    ) throws(StorageError) -> [String] {
        var actions: [String] = []
        while true {
            do throws(StorageError) {
                try SegmentSwap.recover(directory, fileSystem: fileSystem)
                return actions
            } catch {
                guard case .corrupt(let path, _, let reason) = error,
                    let repair = SwapRepair(path, in: directory, fileSystem: fileSystem)
                else { throw error }
                actions.append(try repair.run(reason))
            }
        }
    }

    private let directory: String
    private let fileSystem: any FileSystem
    private var configuration: LogConfiguration
    private let report: LogReport
    /// The actions of the repair, one line each.
    package private(set) var actions: [String] = []

    /// Creates the repair of the findings of `report`.
    package init(
        _ directory: String, fileSystem: any FileSystem, report: LogReport,
        configuration: LogConfiguration = LogConfiguration()
    ) {
        self.directory = directory
        self.fileSystem = fileSystem
        self.report = report
        self.configuration = configuration
        // The segment does not grow, and no batch may be left out.
        self.configuration.maxFileBytes = .max
    }

    /// Runs the repair. Returns the new log end offset. `mode` may be nil if no batch is damaged.
    package mutating func run(_ mode: Mode?) throws(StorageError) -> Offset {
        let damaged = report.findings.filter { $0.damage != nil }
        switch mode {
        case .dropDamaged:
            for base in Set(damaged.compactMap { base(of: $0.path) }).sorted() {
                try rewrite(base, without: damaged.filter { self.base(of: $0.path) == base }.compactMap(\.damage))
            }
        case .truncate:
            if let first = damaged.first, let damage = first.damage { try truncate(first.path, damage: damage) }
        case nil: precondition(damaged.isEmpty, "a damaged batch asks for a decision")
        }
        let isCut = mode == .truncate && !damaged.isEmpty
        try rebuild(isTruncated: isCut)
        let (end, found) = try syncAll()
        try completeEpochs(found, from: isCut ? min(end, report.epochsEnd) : report.epochsEnd)
        return end
    }

    /// Adds the epochs of all batches, `found`, to the file of leader epochs, which must have them below the recovery
    /// point. From `end` on it did not count.
    private func completeEpochs(_ found: LeaderEpochs, from end: Offset) throws(StorageError) {
        let before = try LeaderEpochs(reading: directory, fileSystem: fileSystem) ?? LeaderEpochs()
        var epochs = before
        epochs.truncate(to: end)
        for entry in found.entries { epochs.learn(entry.epoch, at: entry.start) }
        if epochs != before { try epochs.write(to: directory, fileSystem: fileSystem) }
    }

    private func base(of path: String) -> Offset? {
        path.split(separator: "/").last.flatMap { SegmentFiles.parse(String($0)) }?.base
    }

    private func path(_ base: Offset, kind: SegmentFileKind) -> String {
        directory + "/" + SegmentFiles.name(base, kind: kind)
    }

    private func bases() throws(StorageError) -> [Offset] {
        try LogVerification.segments(in: directory, fileSystem: fileSystem)
    }

    // MARK: Keeping

    /// Copies `range` of a file to a new file beside it, and syncs that.
    private mutating func save(_ path: String, range: Range<Int>) throws(StorageError) {
        let target = try KeptFiles(directory, fileSystem: fileSystem).copy(range, of: path)
        actions.append("kept \(range.count) bytes in \(target)")
    }

    // MARK: Dropping

    private mutating func rewrite(_ base: Offset, without damages: [Damage]) throws(StorageError) {
        let log = path(base, kind: .log)
        for damage in damages { try save(log, range: damage.bytes) }
        let (file, size) = try fileSystem.storage.openWithSize(log)
        var cleaned = try CleanedSegment(at: base, in: directory, fileSystem: fileSystem, configuration: configuration)
        let index = try CheckpointFile.content(path(base, kind: .transactionIndex), fileSystem: fileSystem) ?? .empty
        let aborted = (try? TransactionIndex.decode(index)) ?? []
        var position = 0
        for damage in damages.sorted(by: { $0.bytes.lowerBound < $1.bytes.lowerBound }) {
            try copy(file, range: position..<damage.bytes.lowerBound, base: base, cleaned: &cleaned)
            position = damage.bytes.upperBound
        }
        try copy(file, range: position..<size, base: base, cleaned: &cleaned)
        _ = try cleaned.finish(aborted)
        try SegmentSwap.rename(
            base, in: directory, from: SegmentFiles.cleanedSuffix, to: SegmentFiles.swapSuffix, fileSystem: fileSystem)
        try remove(base, kinds: [.log, .offsetIndex, .timeIndex, .transactionIndex])
        try SegmentSwap.rename(base, in: directory, from: SegmentFiles.swapSuffix, to: "", fileSystem: fileSystem)
        actions.append("rewrote \(log) without \(damages.count) damaged ranges")
    }

    private func copy(
        _ file: any File, range: Range<Int>, base: Offset, cleaned: inout CleanedSegment
    ) throws(StorageError) {
        var scanner = SegmentScanner(file, from: range.lowerBound, offset: base, fileSize: range.upperBound)
        while let batch = try scanner.next() { try cleaned.append(batch) }
        if let cause = scanner.cause {
            throw .corrupt(
                path: path(base, kind: .log), position: scanner.position, reason: "\(cause), since it was checked")
        }
    }

    private func remove(_ base: Offset, kinds: [SegmentFileKind]) throws(StorageError) {
        for kind in kinds where try fileSystem.storage.attributes(path(base, kind: kind)) != nil {
            try fileSystem.storage.remove(path(base, kind: kind))
        }
        try fileSystem.storage.syncDirectory(directory)
    }

    // MARK: Cutting

    /// Truncates the log at `damage`. Removes later segments first, from the last one on, so that an interruption
    /// leaves no gap.
    private mutating func truncate(_ log: String, damage: Damage) throws(StorageError) {
        guard let base = base(of: log) else { return }
        for later in try bases().reversed() where later > base {
            let old = path(later, kind: .log)
            let kept = try KeptFiles(directory, fileSystem: fileSystem).rename(old)
            try remove(later, kinds: SegmentFileKind.allCases.filter { $0 != .log })
            actions.append("removed \(old) from the log, and kept it as \(kept)")
        }
        let (file, size) = try fileSystem.storage.openWithSize(log, mode: .update)
        try save(log, range: damage.bytes.lowerBound..<size)
        try file.storage.truncate(to: damage.bytes.lowerBound)
        try file.storage.sync()
        actions.append("truncated \(log) at byte \(damage.bytes.lowerBound)")
    }

    // MARK: Derived files

    /// Rebuilds the derived files with faults, and after a truncation those of the last segment.
    private mutating func rebuild(isTruncated isCut: Bool) throws(StorageError) {
        let all = try bases()
        var wrong: Set<Offset> = isCut ? Set(all.suffix(1)) : []
        let indexes: Set<LogFinding.Kind> = [.offsetIndex, .timeIndex, .transactionIndex]
        for finding in report.findings where indexes.contains(finding.kind) {
            if let base = base(of: finding.path), all.contains(base) { wrong.insert(base) }
        }
        for finding in report.findings where finding.kind == .producerSnapshot {
            guard let base = base(of: finding.path) else { continue }
            try remove(base, kinds: [.producerSnapshot])
            actions.append("removed \(finding.path); the next start makes the producers anew")
        }
        var rebuild = IndexRebuild(configuration)
        // Not if the file and a batch have different epochs: either may be wrong.
        let needsEpochs = report.findings.contains { $0.kind == .leaderEpochs && $0.offset == nil }
        guard needsEpochs || !wrong.isEmpty else { return }
        for base in all {
            let (file, size) = try fileSystem.storage.openWithSize(path(base, kind: .log))
            var scanner = SegmentScanner(file, offset: base, fileSize: size)
            rebuild.begin(base)
            while let batch = try scanner.next() { rebuild.add(batch) }
            guard wrong.contains(base) else { continue }
            try remove(base, kinds: [.transactionIndex])
            for (kind, content) in rebuild.contents() {
                try CheckpointFile.replace(
                    SegmentFiles.name(base, kind: kind), in: directory, with: content, fileSystem: fileSystem)
            }
            actions.append("rebuilt the indexes of \(path(base, kind: .log))")
        }
        guard needsEpochs else { return }
        try rebuild.epochs.write(to: directory, fileSystem: fileSystem)
        actions.append("made \(directory)/\(LeaderEpochs.fileName) anew")
    }

    /// Syncs all segments. Returns the log end offset, and the leader epochs of the batches.
    private func syncAll() throws(StorageError) -> (end: Offset, epochs: LeaderEpochs) {
        var end = Offset.zero
        var epochs = LeaderEpochs()
        for base in try bases() {
            end = max(end, base)
            let (file, size) = try fileSystem.storage.openWithSize(path(base, kind: .log), mode: .update)
            var scanner = SegmentScanner(file, offset: base, fileSize: size)
            while let batch = try scanner.next() {
                end = batch.header.nextOffset
                epochs.learn(batch.header.leaderEpoch, at: batch.header.baseOffset)
            }
            try file.storage.sync()
            for kind in [SegmentFileKind.offsetIndex, .timeIndex, .transactionIndex]
            where try fileSystem.storage.attributes(path(base, kind: kind)) != nil {
                try fileSystem.storage.open(path(base, kind: kind), mode: .update).storage.sync()
            }
        }
        try fileSystem.storage.syncDirectory(directory)
        return (end, epochs)
    }
}

/// The indexes and leader epochs of a log, rebuilt from its batches.
private struct IndexRebuild {
    private let configuration: LogConfiguration
    private(set) var epochs = LeaderEpochs()
    private var producers = ProducerStates()
    private var tail = LogTail(at: .zero)
    private var offsets = OffsetIndex()
    private var times = TimeIndex()
    private var aborted: [AbortedTransaction] = []

    init(_ configuration: LogConfiguration) { self.configuration = configuration }

    mutating func begin(_ base: Offset) {
        tail = LogTail(at: base)
        offsets = OffsetIndex()
        times = TimeIndex()
        aborted = []
    }

    mutating func add(_ batch: RecordBatch) {
        let admission = tail.advance(batch.header, configuration: configuration, mayRoll: false)
        if let entry = admission.offsetEntry { offsets.append(entry) }
        if let entry = admission.timeEntry { times.append(entry) }
        epochs.learn(batch.header.leaderEpoch, at: batch.header.baseOffset)
        if let ended = producers.record(batch, isReplay: true) { aborted.append(ended) }
    }

    mutating func contents() -> [(SegmentFileKind, ByteSlice)] {
        if let entry = tail.nextTimeEntry() { times.append(entry) }
        let always = [(SegmentFileKind.offsetIndex, offsets.encoded()), (.timeIndex, times.encoded())]
        return always + (aborted.isEmpty ? [] : [(.transactionIndex, TransactionIndex.encode(aborted))])
    }
}

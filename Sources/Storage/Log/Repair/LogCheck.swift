// A read-only consistency check of one partition directory, without loading the log. Verifies the checksum and order of
// every batch, and all files derived from the batches.
//
// If a broker has the log open, the last segment may end in a partial write, and its indexes are only in memory. In
// that case, only definite damage is reported.

package import Basics
import Bytes
package import Environment
import Records

package struct LogCheck {
    let directory: String
    let fileSystem: any FileSystem
    /// False if a broker may be running or did not shut down cleanly. The log may then end in a torn write, and the
    /// last segment's indexes may not be written.
    let isCleanlyClosed: Bool
    private let isBrokerRunning: Bool
    private let only: Offset?
    /// The first segment at the clean shutdown. If it still exists, the fingerprint leaves out earlier ones.
    var fingerprintStart = Offset.zero
    var report = LogReport()
    var epochs = LeaderEpochs()
    /// The epochs of the batches, once they have proved the checkpoint wrong.
    private var correctedEpochs: LeaderEpochs?
    private var producers = ProducerStates()
    /// By producer ID.
    private var lastMarkers: [Int64: Offset] = [:]
    private var reportedEpochs: Set<LeaderEpoch> = []
    private var segments: [(base: Offset, size: Int)] = []
    private var lastChecksum: UInt32 = 0

    /// One segment's batches, against which its indexes are checked.
    struct ScannedBatches {
        var starts: [(position: Int, header: BatchHeader)] = []
        /// Transactions whose abort marker is in the segment.
        var aborted: [AbortedTransaction] = []
        var markers: [Offset: ScannedMarker] = [:]
    }

    struct ScannedMarker {
        var producerId: Int64
        /// The offset of the producer's previous marker, or `.none`.
        var previous: Offset
    }

    /// `isBrokerRunning` means that a broker is using the log directory, and `isClean` that the last run shut down
    /// cleanly. Unless the log was closed cleanly, the leader epoch checkpoint is trusted only below `recoveryPoint`.
    /// `only` restricts the check to the segment with that base offset.
    package init(
        _ directory: String, fileSystem: any FileSystem, isBrokerRunning: Bool, isClean: Bool, recoveryPoint: Offset,
        only: Offset? = nil
    ) {
        self.directory = directory
        self.fileSystem = fileSystem
        self.isBrokerRunning = isBrokerRunning
        self.only = only
        isCleanlyClosed = isClean && !isBrokerRunning
        if !isCleanlyClosed { report.epochsEnd = recoveryPoint }
    }

    package mutating func run() throws(StorageError) -> LogReport {
        var second = self
        try checkFiles()
        // A walk sees one segment, so it blames a batch at the edge although the checkpoint contradicts its neighbor too.
        let blamesEpoch = report.findings.contains { if case .badEpoch? = $0.damage?.cause { true } else { false } }
        guard blamesEpoch, !isBrokerRunning,
            let corrected = try epochs.corrected(by: segments.map(\.base), in: directory, fileSystem: fileSystem)
        else { return report }
        second.correctedEpochs = corrected
        try second.checkFiles()
        return second.report
    }

    private mutating func checkFiles() throws(StorageError) {
        let entries = try fileSystem.storage.entries(directory)
        let files = entries.filter { !$0.isDirectory }.compactMap { SegmentFiles.parse($0.name) }
        let bases = files.filter { $0.kind == .log }.map(\.base).sorted()
        report.start = bases.first ?? .zero
        readEpochs(segments: bases)
        for (index, base) in bases.enumerated() where only == nil || only == base {
            let next = index + 1 < bases.count ? bases[index + 1] : nil
            do throws(StorageError) {
                try check(base, next: next, kinds: files.filter { $0.base == base }.map(\.kind))
            } catch .file(let error) where isBrokerRunning && error.kind == .notFound {
                // The broker has removed the segment.
            } catch {
                let path = directory + "/" + SegmentFiles.name(base, kind: .log)
                report.findings.append(
                    LogFinding(.unreadable, path: path, offset: base, text: "cannot be read: \(error)"))
            }
        }
        for file in files where file.kind == .producerSnapshot && only == nil { try checkSnapshot(file.base) }
        for entry in entries where entry.name.hasSuffix(".checkpoint") && only == nil {
            try checkMetadataSnapshot(directory + "/" + entry.name)
        }
        if !isBrokerRunning, only == nil { try checkSwap() }
        computeCountsAfterDamage()
        if let first = segments.firstIndex(where: { $0.base == fingerprintStart }) { segments.removeFirst(first) }
        if only == nil { report.fingerprint = LogFingerprint(segments, end: report.end, lastChecksum: lastChecksum) }
    }

    private mutating func checkSwap() throws(StorageError) {
        do throws(StorageError) {
            // An interrupted swap may have removed the old segments already. Startup puts the new one in their place.
            for offsets in try SegmentSwap.check(directory, fileSystem: fileSystem) {
                report.start = min(report.start, offsets.lowerBound)
                report.gaps = Array(RangeSet(report.gaps).subtracting(RangeSet(offsets)).ranges)
            }
        } catch {
            guard case .corrupt(let path, let position, let reason) = error else { throw error }
            report.findings.append(
                LogFinding(
                    .compaction, path: path, position: position,
                    text:
                        """
                        \(reason); the node cannot open this log; repair restores the original segments from \
                        before the compaction
                        """
                ))
        }
    }

    private mutating func readEpochs(segments: [Offset]) {
        do throws(StorageError) {
            epochs = try LeaderEpochs(reading: directory, fileSystem: fileSystem) ?? LeaderEpochs()
        } catch {
            let path = directory + "/" + LeaderEpochs.fileName
            // A Kafka follower leaves the file empty until it has a batch.
            let paths = segments.map { directory + "/" + SegmentFiles.name($0, kind: .log) } + [path]
            if paths.allSatisfy({ (try? fileSystem.attributes($0))?.size == 0 }) { return }
            report.findings.append(
                LogFinding(.leaderEpochs, path: path, text: "\(error); it can be rebuilt from the batches"))
        }
    }

    // MARK: Batches

    private mutating func check(_ base: Offset, next: Offset?, kinds: [SegmentFileKind]) throws(StorageError) {
        let path = directory + "/" + SegmentFiles.name(base, kind: .log)
        let (file, size) = try fileSystem.storage.openWithSize(path)
        // Relative offsets must fit into an index entry. Startup rejects batches beyond this bound.
        let bound = min(next ?? Offset(.max), base + Int64(Int32.max) + 1)
        var walk = SegmentWalk(
            file, start: SegmentWalk.Start(position: 0, nextOffset: base), end: size, bound: bound,
            epochs: correctedEpochs ?? epochs, epochsEnd: report.epochsEnd)
        var found = ScannedBatches()
        if report.segments > 0, report.end < base { report.gaps.append(report.end..<base) }
        report.segments += 1
        report.bytes += size
        segments.append((base, size))
        lastChecksum = 0
        report.end = max(report.end, base)
        while let step = try walk.next() {
            switch step {
            case .batch(let batch, let position): checkBatch(batch, at: position, path: path, found: &found)
            case .damage(let damage): addDamage(damage, path: path, isLast: next == nil, size: size, bound: bound)
            }
        }
        if report.findings.contains(where: { $0.damage != nil && $0.path == path }) {
            report.intactAborts[base] = found.aborted
        }
        guard next != nil || isCleanlyClosed else { return }
        try checkIndexes(base, batches: found, kinds: kinds)
    }

    private mutating func checkBatch(_ batch: RecordBatch, at position: Int, path: String, found: inout ScannedBatches)
    {
        let header = batch.header
        report.batches += 1
        report.records += Int(header.recordCount)
        report.end = header.nextOffset
        lastChecksum = header.crc
        found.starts.append((position, header))
        if header.isControl {
            let previous = lastMarkers.updateValue(header.lastOffset, forKey: header.producerId)
            found.markers[header.lastOffset] = ScannedMarker(producerId: header.producerId, previous: previous ?? .none)
        }
        if let aborted = producers.record(batch, isReplay: true) { found.aborted.append(aborted) }
        if header.baseOffset < report.epochsEnd, let known = epochs.epoch(at: header.baseOffset),
            known != header.leaderEpoch, reportedEpochs.insert(header.leaderEpoch).inserted
        {
            report.findings.append(
                LogFinding(
                    .leaderEpochs, path: directory + "/" + LeaderEpochs.fileName, offset: header.baseOffset,
                    text:
                        """
                        lists epoch \(known) for offset \(header.baseOffset), but the batch has epoch \
                        \(header.leaderEpoch); no records are lost, and repair rebuilds the file from the batches
                        """))
        }
    }

    private mutating func addDamage(_ damage: Damage, path: String, isLast: Bool, size: Int, bound: Offset) {
        let isEnd = isLast && damage.bytes.upperBound == size
        // This may be a write in progress.
        if isEnd, isBrokerRunning { return }
        let upper = isLast && damage.offsets.upperBound >= bound ? nil : damage.offsets.upperBound
        let offsets =
            upper.map { "offsets \(damage.offsets.lowerBound) to \($0 + -1)" }
            ?? "offset \(damage.offsets.lowerBound) and later"
        let consequence =
            isEnd && !isCleanlyClosed
            ? "crash recovery truncates these bytes at the next startup"
            : "consumers cannot read these records, and they cannot be recovered from this file"
        var finding = LogFinding(
            isEnd ? .damagedEnd : .damagedBatch, path: path, position: damage.bytes.lowerBound,
            offset: damage.offsets.lowerBound,
            text: "\(damage.cause): \(damage.bytes.count) bytes, \(offsets); \(consequence)")
        finding.damage = damage
        finding.openTransactions = producers.transactions.filter { $0.lastOffset == .none }.map {
            InterruptedTransaction(producerId: $0.producerId, firstOffset: $0.firstOffset)
        }
        // Store the counts before the damage for now. `computeCountsAfterDamage` converts them to the counts after it.
        finding.batchesAfter = report.batches
        finding.recordsAfter = report.records
        report.findings.append(finding)
    }

    private mutating func computeCountsAfterDamage() {
        for index in report.findings.indices where report.findings[index].damage != nil {
            report.findings[index].batchesAfter = report.batches - report.findings[index].batchesAfter
            report.findings[index].recordsAfter = report.records - report.findings[index].recordsAfter
        }
    }

    /// Checks a snapshot of the metadata log, which has batches like a segment.
    private mutating func checkMetadataSnapshot(_ path: String) throws(StorageError) {
        let (file, size) = try fileSystem.storage.openWithSize(path)
        var scanner = SegmentScanner(file, offset: .zero, fileSize: size)
        while try scanner.next() != nil {}
        guard let cause = scanner.cause else { return }
        report.findings.append(
            LogFinding(
                .metadataSnapshot, path: path, position: scanner.position,
                text:
                    "\(cause); startup fails unless it can use a valid newer or older snapshot instead"
            ))
    }
}

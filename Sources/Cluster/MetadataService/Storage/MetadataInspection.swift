// Reads the metadata in a log directory for `martlet` commands: the newest complete snapshot and the log after it. It
// is read-only and safe to use while the node runs. Includes uncommitted records, but not a torn write left by a crash.

package import Basics
package import ClusterImage
package import Environment
package import Log
import Raft
import Records

package struct MetadataInspection: Sendable {
    package struct Voter: Sendable {
        package var id: NodeId
        package var directory: Uuid
        package var endpoints: [(name: String, host: String, port: UInt16)]
    }

    package let image: ClusterImage
    /// The voters stored in the log; empty for a static quorum.
    package let voters: [Voter]
    package let kraftVersion: Int16
    /// End offset of the snapshot; zero if there is none.
    package let snapshotEnd: Offset
    /// Describes the corruption that stopped the scan before the end of the log, if any.
    package let corruption: String?

    /// `directory` is either a log directory or the metadata partition's directory inside it.
    package init(_ directory: String, fileSystem: any FileSystem) throws(StorageError) {
        let name = "/" + MetadataStore.partition.description
        let root = directory.hasSuffix(name) ? String(directory.dropLast(name.utf8.count)) : directory
        let store = MetadataStore(logDirectory: root, fileSystem: fileSystem)
        guard try fileSystem.storage.attributes(store.directory) != nil else {
            throw .malformed(path: directory, reason: "has no metadata log")
        }
        let identity = try MetaProperties(reading: root, fileSystem: fileSystem)
        var replay = MetadataReplay(
            ClusterImage(clusterId: identity?.clusterId ?? ""), voters: VoterHistory(VoterSet()),
            directory: store.directory)
        snapshotEnd = try MetadataInspection.replaySnapshot(store, replay: &replay)
        corruption = try MetadataInspection.replayLog(store, from: snapshotEnd, replay: &replay)
        image = replay.image
        kraftVersion = replay.kraftVersion
        voters = replay.voters.latest.voters.map { voter in
            Voter(
                id: voter.key.id, directory: voter.key.directory,
                endpoints: voter.endpoints.map { ($0.name, $0.host, $0.port) })
        }
    }

    /// Applies the newest complete snapshot. Newer incomplete snapshots can be skipped because the log still has their
    /// records.
    private static func replaySnapshot(_ store: MetadataStore, replay: inout MetadataReplay) throws(StorageError)
        -> Offset
    {
        var failure: StorageError?
        for file in try store.snapshots().reversed() {
            do throws(StorageError) {
                var attempt = replay
                _ = try attempt.applySnapshot(try store.batches(of: file), endingAt: file.end)
                replay = attempt
                return file.end
            } catch {
                failure = failure ?? error
            }
        }
        if let failure { throw failure }
        return .zero
    }

    private static func replayLog(
        _ store: MetadataStore, from start: Offset, replay: inout MetadataReplay
    ) throws(StorageError) -> String? {
        let bases = try LogVerification.segments(in: store.directory, fileSystem: store.fileSystem)
        var next = start
        // A running node may remove old segments meanwhile.
        let first = bases.lastIndex { $0 <= start } ?? 0
        for base in bases[first...] {
            let path = store.directory + "/" + SegmentFiles.name(base, kind: .log)
            let (file, size) = try store.fileSystem.storage.openWithSize(path)
            var scanner = SegmentScanner(file, offset: base, fileSize: size)
            while let batch = try scanner.next() {
                guard batch.header.lastOffset >= start else { continue }
                guard batch.header.baseOffset <= next else {
                    return "\(path): records from offset \(next) onward are missing"
                }
                try replay.apply(batch)
                next = batch.header.nextOffset
            }
            if let cause = scanner.cause { return "\(path) at byte \(scanner.position): \(cause)" }
        }
        return nil
    }
}

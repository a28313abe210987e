// Tells the objects of this cluster from those of a cluster that was started from a copy or snapshot of its disks.
//
// Before a leader uploads, its broker commits a random writer ID to the metadata log, and then puts that ID in the
// object names. A cluster reads and deletes only objects whose writers its metadata has. The ID must be newer than the
// leader epoch. A snapshot that knows the ID then also knows the epoch, and its own epochs are higher, so comparing
// epochs finds where the histories diverge.
//
// The broker also stores the list of all IDs in the bucket, from where a restore adopts it.
//
// Owner: the loop of the `BucketService`.

import Basics
import Bytes
import ClusterImage
import Configuration
import Controller
import DataPath
import Environment
import Log
import MetadataService
import ReplicaManagement

final class Writers {
    private static let directory = "writers/"

    private struct Registration {
        let id: WriterId
        /// When the ID was chosen. It is valid for leader epochs that began by then.
        let chosenAt: Instant
    }

    private unowned let service: BucketService
    private var pending: Registration?
    private var current: Registration?
    private var slot = TieredReplica.TaskSlot()

    init(_ service: BucketService) { self.service = service }

    private var settings: [String: String] { service.context.view.image.configuration(.broker, name: "") }

    /// Nil until the first registration completes, and while an older node keeps the cluster from using writer IDs.
    var id: WriterId? { isEnabled ? current?.id : nil }

    private var isEnabled: Bool { service.context.node.blockedFeatures[.bucketWriters]?.isConfirmed != true }

    func isTrusted(_ writer: WriterId) -> Bool { settings[TieringConfiguration.writerPrefix + "\(writer)"] != nil }

    /// A thread-safe predicate for whether a writer's objects belong to this cluster's history. Objects from older
    /// releases have no writer ID and are trusted.
    var trustPredicate: @Sendable (WriterId?) -> Bool {
        { [settings] writer in writer.map { settings[TieringConfiguration.writerPrefix + "\($0)"] != nil } ?? true }
    }

    var isEmpty: Bool { !settings.keys.contains { $0.hasPrefix(TieringConfiguration.writerPrefix) } }

    /// Whether the leader `entry` may upload. If not, this chooses a new ID, which `check` then registers.
    func isReady(for entry: TieredReplica) -> Bool {
        if let current, entry.createdAt <= current.chosenAt { return true }
        guard isEnabled else { return true }
        pending =
            pending
            ?? Registration(id: WriterId(random: service.context.node.environment.random.next()), chosenAt: service.now)
        return false
    }

    /// Called when the bucket has lost its contents, so that the writer list is stored again before the next upload.
    func reset() { current = nil }

    /// Takes the next step of a pending registration: commits the ID as a cluster setting, then stores the ID list in
    /// the bucket. Called on every tick of `BucketService`.
    func check() {
        guard let registration = pending, service.ownership.state == .owned, service.bucket.isReady(.write),
            slot.acquire(at: service.now)
        else { return }
        guard isTrusted(registration.id) else {
            let key = TieringConfiguration.writerPrefix + "\(registration.id)"
            return service.alterClusterSetting(key, operation: .set, value: TieringConfiguration.trustedWriter) {
                [self] isStored in
                slot.release(next: service.now + (isStored ? .zero : .seconds(1)))
            }
        }
        let all = TieringConfiguration.writers(in: settings)
        let list = ByteSlice(Array(all.joined(separator: ",").utf8))
        service.bucket.send(.put(Writers.directory + "\(all.count)-\(registration.id)", list)) { [self] isWritten in
            slot.release(next: service.now)
            guard isWritten else { return }
            current = registration
            pending = nil
            // A copy of the cluster must not delete the original's list.
            if service.ownership.isConfirmed { deleteLists(shorterThan: all.count) }
        }
    }

    /// The metadata log orders all registrations, so each list of this history contains the shorter ones.
    private func deleteLists(shorterThan count: Int) {
        service.bucket.list(Writers.directory, decode: { name, _ in String(name) }) { [self] names in
            let outdated = (names ?? []).filter { name in
                let parts = name.split(separator: "-")
                return parts.count == 2 && Int(parts[0]) ?? count < count && WriterId(parts[1]).map(isTrusted) ?? false
            }
            service.bucket.send(all: outdated.map { BucketRequest.delete(Writers.directory + $0) }[...]) { _ in }
        }
    }
}

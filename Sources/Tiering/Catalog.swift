// Keeps in the bucket what a restore needs besides records. Each broker writes the offsets of its coordinators. One broker writes the
// descriptions of topics and of the cluster, and purges the objects that topics have given up.
//
// A deleted topic is marked, and purged after `martlet.remote.purge.delay.ms`. A topic that the cluster merely does not know is reported, and
// never purged: old metadata know few topics.
//
// Owner: the loop of the `BucketService`.

import Basics
import Bytes
import ClusterImage
import Configuration
import Controller
import Environment
import Log
import Metadata
import Operations
import Peers
import Replicas

final class Catalog {
    private typealias Removal = TieringConfiguration.Removal

    private static let clustersKept = 24

    private unowned let service: BucketService
    private var (describing, saving) = (TieredReplica.Turn(), TieredReplica.Turn())
    /// Digests of what this process has written, by name.
    private var written: [String: UInt64] = [:]
    /// When topics were deleted, as their objects say; nil for one that has no such mark.
    private var deletionTimes: [Uuid: Timestamp?] = [:]
    /// The time in the name of the latest cluster description that this process has written or seen.
    private var latestDescription = Timestamp.none
    private var lastRound = Instant(nanoseconds: .min)
    private(set) var unknownCount = 0

    init(_ service: BucketService) { self.service = service }

    private var bucket: BucketLink { service.bucket }
    private var image: ClusterImage { service.context.view.image }
    private var interval: Duration { service.interval(part: 12, atMost: .seconds(300)) }

    func updateView() {
        let view = service.context.view
        guard !view.changed.isEmpty || !view.changes.groups.isEmpty || view.changes.hasClusterSettings else { return }
        describing.next = min(describing.next, lastRound + min(interval, .seconds(5)))
    }

    func reset() {
        written = [:]
        describing.next = service.now
        saving.next = service.now
    }

    func check() {
        guard service.ownership.state == .own, bucket.isReady(.write) || bucket.isReady(.delete) else { return }
        if !service.tieredTopics.isEmpty, bucket.isReady(.write), saving.take(at: service.now) {
            saveOffsets { [self] in saving.end(next: service.now + ($0 ? interval : .seconds(1))) }
        }
        guard service.ownership.isKeeper else {
            // Another broker writes them meanwhile.
            if !deletionTimes.isEmpty || written["cluster"] != nil { (written, deletionTimes, unknownCount) = ([:], [:], 0) }
            return
        }
        guard describing.take(at: service.now) else { return }
        (lastRound, describing.next) = (service.now, service.now + interval)
        describe { [self] isWritten in
            removeGivenUp { [self] isDone in
                describing.end(next: isWritten && isDone ? describing.next : min(describing.next, service.now + .seconds(1)))
            }
        }
    }

    /// A coordinator without offsets needs an object only to replace an earlier one.
    private func saveOffsets(then: @escaping (Bool) -> Void) {
        bucket.list("offsets/", read: { name, _ in "offsets/" + name }) { [self] listed in
            guard let existing = listed.map(Set.init) else { return then(false) }
            service.savedOffsets { [self] texts in
                written = written.filter { !$0.key.hasPrefix("offsets/") || existing.contains($0.key) && texts[$0.key] != nil }
                write(texts.filter { $0.value != "[]" || existing.contains($0.key) }) { [self] isWritten in
                    guard isWritten, service.ownership.isKeeper else { return then(isWritten) }
                    bucket.send(all: existing.filter(hasNoCoordinator).sorted().map(BucketRequest.delete)[...], then: then)
                }
            }
        }
    }

    /// A restored cluster may have fewer coordinator partitions than the lost one, whose offsets would stay for ever.
    private func hasNoCoordinator(_ name: String) -> Bool {
        let topic = name.hasPrefix("offsets/groups-") ? CoordinatorTopic.groups : .shares
        guard let index = name.split(separator: "-").last.flatMap({ Int($0) }) else { return false }
        return index >= image.topic(named: topic.name)?.partitions.count ?? .max
    }

    /// Writes the texts that differ from the last ones of their names.
    private func write(_ texts: [String: String], then: @escaping (Bool) -> Void) {
        let known = written
        service.context.runOnPool {
            texts.map { (name: $0.key, body: ByteSlice(Array($0.value.utf8)), digest: lastingDigest($0.value.utf8)) }
                .filter { known[$0.name] != $0.digest }.sorted { $0.name < $1.name }
        } then: { [self] changed in
            func next(_ index: Int) {
                guard index < changed.count else { return then(true) }
                let (name, body, digest) = changed[index]
                if name == "cluster" {
                    latestDescription = max(
                        service.context.node.wallClock, Timestamp(milliseconds: latestDescription.milliseconds + 1))
                }
                let key = name == "cluster" ? ObjectFolder.cluster(at: latestDescription) : name
                bucket.send(.put(key, body)) { [self] isWritten in
                    written[name] = isWritten ? digest : nil
                    if isWritten { next(index + 1) } else { then(false) }
                }
            }
            next(0)
        }
    }

    private func describe(then: @escaping (Bool) -> Void) {
        guard bucket.isReady(.write) else { return then(false) }
        bucket.list("cluster/", read: { name, _ in Int64(name).flatMap { $0 < 1 << 60 ? Timestamp(milliseconds: $0) : nil } }) {
            [self] times in
            guard let times else { return then(false) }
            // Another broker or a copy of the cluster has written since, or the description is lost.
            if times.last != latestDescription { written["cluster"] = nil }
            if let last = times.last, last > latestDescription {
                written = [:]
                latestDescription = last
            }
            service.context.runOnPool({ [description = ClusterDescription(service)] in description.texts }) {
                [self] texts in
                written = written.filter { texts[$0.key] != nil || !$0.key.hasPrefix("topics/") }
                write(texts) { [self] isWritten in
                    guard isWritten else { return then(false) }
                    let outdated = times.dropLast(Catalog.clustersKept - (times.last == latestDescription ? 0 : 1))
                    bucket.send(all: outdated.map { BucketRequest.delete(ObjectFolder.cluster(at: $0)) }[...], then: then)
                }
            }
        }
    }

    // MARK: Deleted topics

    private func removal(of id: Uuid) -> Removal? {
        image.configuration(.broker, "")[TieringConfiguration.removalPrefix + "\(id)"].flatMap(Removal.init)
    }

    /// `then` learns whether nothing is left to do for now.
    private func removeGivenUp(then: @escaping (Bool) -> Void) {
        guard bucket.isReady(.list), bucket.isReady(.delete) else { return then(false) }
        bucket.list("topics/", read: { name, _ in Uuid(String(name)) }) { [self] listed in
            guard let listed else { return then(false) }
            let names = Set(listed.map { "topics/\($0)" })
            written = written.filter { !$0.key.hasPrefix("topics/") || names.contains($0.key) }
            let (image, prefix) = (image, TieringConfiguration.removalPrefix)
            let used = service.tieredTopics.compactMap { id in
                image.topics[id].flatMap { TieringConfiguration.id(image.configuration(.topic, $0.name), id) }
            }
            let removed = image.configuration(.broker, "").keys.filter { $0.hasPrefix(prefix) }.compactMap {
                Uuid(String($0.dropFirst(prefix.count)))
            }
            let ids = Set(listed + removed).subtracting(used)
            deletionTimes = deletionTimes.filter { ids.contains($0.key) }
            var (rest, isDone) = (ids.sorted(), true)
            func next() {
                guard let id = rest.popLast() else {
                    unknownCount = deletionTimes.count { $0.value == nil && removal(of: $0.key) == nil }
                    return then(isDone)
                }
                step(id) { [self] in
                    isDone = isDone && $0
                    service.context.loop.runNext(next)
                }
            }
            next()
        }
    }

    /// Takes the next step for objects that no topic has.
    private func step(_ id: Uuid, then: @escaping (Bool) -> Void) {
        guard removal(of: id) != .purging else { return service.ownership.isConfirmed ? purge(id, then: then) : then(true) }
        guard let known = deletionTimes[id], known != nil || removal(of: id) == nil else { return mark(id, then: then) }
        let delay = service.duration("martlet.remote.purge.delay.ms").wholeMilliseconds
        guard let time = known, service.local.maintenance.time().milliseconds - delay >= time.milliseconds else {
            return then(true)
        }
        // The controller refuses this if a restore has taken the objects.
        service.changeCluster(TieringConfiguration.removalPrefix + "\(id)", .set, Removal.purging.rawValue) { _ in then(false) }
    }

    /// Reads when a topic was deleted, and writes the present time there if the metadata say that it was.
    private func mark(_ id: Uuid, then: @escaping (Bool) -> Void) {
        bucket.send(.get("topics/\(id)"), expecting: [.notFound], read: \.body) { [self] result in
            if case .failure(let error) = result, error.kind != .notFound { return then(false) }
            let description = (try? result.get()).flatMap { try? JsonReader.read($0) }
            let time = description?["deleted"]?.integer.map { Timestamp(milliseconds: $0) }
            guard time == nil, removal(of: id) == .kept else {
                deletionTimes[id] = .some(time)
                return then(time == nil)
            }
            var fields: [(String, Json)] = [("deleted", .int(service.local.maintenance.time().milliseconds))]
            if case .object(let others)? = description { fields += others.map { ($0.name, Json($0.value)) } }
            bucket.send(.put("topics/\(id)", ByteSlice(Array(Json.object(fields).text.utf8)))) { [self] _ in
                deletionTimes[id] = nil
                then(false)
            }
        }
    }

    /// Deletes a thousand objects. When two lists find none, the topic is forgotten.
    private func purge(_ id: Uuid, folders: ArraySlice<String> = ["log", "facts"], then: @escaping (Bool) -> Void) {
        guard let folder = folders.first.map({ "\($0)/\(id)/" }) else {
            return bucket.send(.delete("topics/\(id)")) { [self] isDeleted in
                guard isDeleted else { return then(false) }
                service.context.logger.info("bucket", "deleted the objects that a topic has given up", [("id", "\(id)")])
                service.changeCluster(TieringConfiguration.removalPrefix + "\(id)", .delete, nil, then: then)
            }
        }
        bucket.list(folder, countMax: 1, read: { name, _ in BucketRequest.delete(folder + name) }) { [self] found in
            guard let found else { return then(false) }
            guard !found.isEmpty else { return purge(id, folders: folders.dropFirst(), then: then) }
            bucket.send(all: found[...]) { _ in then(false) }
        }
    }
}

// The pieces that are on this machine. Their files have no names, so they go with their last reader, and no crash leaves one behind.
//
// A piece that a reader has begun, or waits for, stays for a while. Otherwise a consumer of many partitions would push out its own pieces
// before it has read them.
//
// Owner: the loop of the `BucketService`.

import Basics
import Configuration
import Environment
import Log
import Metadata
import Operations
import Replicas
import Synchronization

final class PieceCache {
    private static let keptTime = Duration.seconds(10)
    private static let lifetime = Duration.seconds(300)
    /// Pieces of one replica whose last reader has reached their end may fill one in so many parts of the cache, for readers behind it.
    private static let passedParts = 8
    private static let factsBytesMax = 16 << 20
    /// Held while the file of a new piece has its name.
    private static let naming = Mutex(())

    private unowned let service: BucketService
    private var pieces: [(cached: CachedPiece, owner: RemoteLog)] = []
    /// With those that are on their way.
    private(set) var byteCount = 0
    private var count = 0
    /// Each piece has an open file.
    private let countMax: Int
    private var facts = Line<(name: ObjectName, byteCount: Int, owner: RemoteLog)>()
    private var factsBytes = 0

    init(_ service: BucketService) {
        (self.service, countMax) = (service, max(4, service.context.node.configuration.int("martlet.open.segments.max") / 4))
    }

    /// The log directory with the most free space.
    private var folder: LogFolder? {
        service.local.folders.filter { !$0.health.isOffline }
            .max { $0.health.freeBytes.load(ordering: .relaxed) < $1.health.freeBytes.load(ordering: .relaxed) }
    }

    /// Takes room for a piece, and returns the directory for it; nil if there is none now. Producers keep half of the free space.
    func reserve(_ size: Int) -> String? {
        guard let folder else { return nil }
        let free = folder.health.freeBytes.load(ordering: .relaxed) - folder.health.limits.throttle
        let limit = min(service.context.replicas.dynamicInt("martlet.remote.cache.bytes"), free / 2 + byteCount / 2)
        while count > 0, byteCount + size > limit || count >= countMax {
            let spare = pieces.indices.first {
                pieces[$0].cached.piece.isPassed.load(ordering: .relaxed) || age($0) >= PieceCache.keptTime
            }
            guard let spare else { return nil }
            remove(spare)
        }
        guard folder.health.limits.verdict(free: folder.health.freeBytes.load(ordering: .relaxed) - size) != .refused else {
            service.bucket.record(
                BucketError(.localFailure, "\(folder.path) has no room for records from the bucket"), of: .read, "")
            return nil
        }
        (byteCount, count) = (byteCount + size, count + 1)
        return folder.path
    }

    /// Returns the room that `reserve` has taken. `piece` takes its place.
    func fill(_ size: Int, with piece: CachedPiece?, of owner: RemoteLog) {
        (byteCount, count) = (byteCount - size, count - 1)
        guard let piece else { return }
        (byteCount, count) = (byteCount + piece.piece.byteCount, count + 1)
        pieces.append((piece, owner))
        owner.state.withLock { $0.pieces.append(piece) }
        removePassed(of: owner)
    }

    /// A reader of much would fill the cache with what it has read, and the system would write all that to the disk.
    private func removePassed(of owner: RemoteLog) {
        var passed = owner.state.withLock { $0.pieces.filter { $0.piece.isPassed.load(ordering: .relaxed) } }
        passed.sort { $0.lastUse.load(ordering: .relaxed) > $1.lastUse.load(ordering: .relaxed) }
        var room = service.context.replicas.dynamicInt("martlet.remote.cache.bytes") / PieceCache.passedParts
        // The last one stays in any case: it shows that its reader reads in order.
        for old in passed.dropFirst() {
            room -= old.piece.byteCount
            if room < 0, let index = pieces.firstIndex(where: { $0.cached === old }) { remove(index) }
        }
    }

    private func age(_ index: Int) -> Duration {
        service.now - Instant(nanoseconds: pieces[index].cached.lastUse.load(ordering: .relaxed))
    }

    private func remove(_ index: Int) {
        let (cached, owner) = pieces.remove(at: index)
        (byteCount, count) = (byteCount - cached.piece.byteCount, count - 1)
        owner.state.withLock { $0.pieces.removeAll { $0 === cached } }
        // The kernel frees its pages when the file is closed, which takes time.
        let last = Handover(cached)
        service.context.node.environment.pool.run { _ = last.take() }
    }

    /// Removes what nobody has read for long. A disk that lacks space keeps only what is being read.
    func removeUnused() {
        guard !pieces.isEmpty else { return }
        let limit = service.local.folders.contains(where: \.health.lacksSpace) ? Duration.seconds(1) : PieceCache.lifetime
        for index in pieces.indices.reversed() where age(index) >= limit { remove(index) }
    }

    func removeAll() { for index in pieces.indices.reversed() { remove(index) } }

    func keep(_ found: ObjectFacts, of name: ObjectName, _ owner: RemoteLog) {
        while factsBytes + found.byteCount > PieceCache.factsBytesMax, let oldest = facts.next() {
            factsBytes -= oldest.byteCount
            oldest.owner.state.withLock { $0.facts[oldest.name] = nil }
        }
        factsBytes += found.byteCount
        facts.append((name, found.byteCount, owner))
        owner.state.withLock { $0.facts[name] = found }
    }

    /// Makes a file without a name. On the pool.
    static func makeFile(in folder: String, _ fileSystem: any FileSystem) -> Result<any File, FileError> {
        naming.withLock { _ in
            Result { () throws(FileError) in
                let file = try fileSystem.open(folder + "/bucket-piece.tmp", .replace)
                try fileSystem.remove(folder + "/bucket-piece.tmp")
                return file
            }
        }
    }
}

// Gets from the bucket what readers have ordered: the list of a replica's objects, the facts of one, and then a piece. Each comes once for all who
// want it, and a download outlives the request that has caused it.
//
// Topics take turns, so that a consumer of many partitions does not hold up others. Pieces are read ahead only while nobody waits.
//
// Owner: the loop of the `BucketService`.

import Basics
import Bytes
import Environment
import Log
import Metadata
import Operations
import Replicas
import Replication
import Synchronization

final class Downloads {
    struct Order {
        let entry: TieredReplica
        var want: Want
        var ahead: Int
        var isGuess: Bool
    }

    /// A piece of an object, or without an index its facts.
    private struct Part: Hashable {
        var owner: ObjectIdentifier
        var name: ObjectName
        var index: Int?
    }

    private static let guessesMax = 64
    /// An order is dropped when no reader has asked for so long.
    private static let orderLifetime = Duration.seconds(30)

    private unowned let service: BucketService
    private(set) lazy var cache = PieceCache(service)
    private var orders: [Uuid: Line<Order>] = [:]
    private var turns = Line<Uuid>()
    /// Orders that have had their turn, and go on.
    private var resumed = Line<Order>()
    private var guesses = Line<Order>()
    private var running: [Part: [Order]] = [:]
    private var pace = Pace()
    private var hasTimer = false

    init(_ service: BucketService) { self.service = service }

    private var bucket: BucketLink { service.bucket }

    var waitingCount: Int { orders.values.reduce(resumed.count) { $0 + $1.count } + running.values.joined().count { !$0.isGuess } }

    /// Takes orders from any thread.
    private(set) lazy var receiver: RemoteLog.Order = {
        [here = Confined(self, to: service.context.loop)] remote, want, ahead, isGuess in
        here.confinement.post { here.value.receive(remote, want, ahead, isGuess) }
    }

    private func receive(_ remote: RemoteLog, _ want: Want, _ ahead: Int, _ isGuess: Bool) {
        guard !bucket.isClosed, let entry = service.replica(remote.key), entry.remote === remote else { return }
        let order = Order(entry: entry, want: want, ahead: ahead, isGuess: isGuess)
        if isGuess {
            guess(order)
        } else {
            if orders[remote.key.topicId] == nil { turns.append(remote.key.topicId) }
            orders[remote.key.topicId, default: Line()].append(order)
        }
        begin()
    }

    private func guess(_ order: Order) { if guesses.count < Downloads.guessesMax { guesses.append(order) } }

    /// The objects of `entry` were listed.
    func resume(_ entry: TieredReplica) {
        let list = entry.remote.list
        for order in exchange(&entry.orders, with: []) {
            if list?.object(holding: order.want.offset) != nil { resumed.append(order) } else { finish(order) }
        }
        begin()
    }

    func tick() {
        cache.removeUnused()
        begin()
    }

    func close() { cache.removeAll() }

    private func next() -> Order? {
        if let order = resumed.next() { return order }
        guard let topic = turns.next() else { return guesses.next() }
        let order = orders[topic]?.next()
        if orders[topic]?.count == 0 { orders[topic] = nil } else { turns.append(topic) }
        return order
    }

    private func begin() {
        while running.count < bucket.concurrency, bucket.isReady(.read), isWithinQuota, let order = next() {
            guard !begin(order), !order.isGuess else { continue }
            return resumed.prepend(order)
        }
    }

    private var isWithinQuota: Bool {
        let next = pace.next(at: service.context.replicas.dynamicInt("remote.log.manager.fetch.max.bytes.per.second"))
        guard next > service.now else { return true }
        if !exchange(&hasTimer, with: true) {
            _ = service.context.loop.schedule(at: min(next, service.now + .seconds(1))) { [weak self] in
                self?.hasTimer = false
                self?.begin()
            }
        }
        return false
    }

    /// Takes the next step for an order. Returns false if the cache has no room for it now.
    private func begin(_ order: Order) -> Bool {
        let (entry, offset) = (order.entry, order.want.offset)
        let (asked, object) = entry.remote.state.withLock { ($0.wanted[order.want], $0.list?.object(holding: offset)) }
        let isWanted = order.isGuess || asked.map { service.now - $0 < Downloads.orderLifetime } ?? false
        let view = entry.log.view
        guard isWanted, entry.isCurrent, entry.nextRead <= service.now,
            view.isInBucket(order.want.kind == .facts ? max(offset, view.startOffset) : offset)
        else {
            finish(order)
            return true
        }
        guard let object else {
            guard !order.isGuess else { return true }
            entry.orders.append(order)
            service.listings.request(entry)
            return true
        }
        if order.want.kind == .piece, let cached = entry.remote.cached(holding: offset) {
            readAhead(order, at: cached.piece.offsets.upperBound)
            finish(order, wakes: true)
            return true
        }
        switch (order.want.kind, entry.remote.state.withLock { $0.facts[object.name] }) {
        case (.list, _), (.facts, .some): finish(order, wakes: true)
        case (_, nil): getFacts(of: object, order)
        case (.piece, let facts?): return getPiece(of: object, facts, order)
        }
        return true
    }

    private func readAhead(_ order: Order, at offset: Offset) {
        guard order.ahead > 0 else { return }
        guess(Order(entry: order.entry, want: Want(kind: .piece, offset: offset), ahead: order.ahead - 1, isGuess: true))
    }

    /// After a failure nobody is woken: the next fetch orders again.
    private func finish(_ order: Order, wakes: Bool = false) {
        guard !order.isGuess else { return }
        order.entry.remote.state.withLock { $0.wanted[order.want] = nil }
        if wakes { order.entry.replica.wakeReaders() }
    }

    /// Returns whether `part` is in flight already. Else the caller must get it.
    private func join(_ order: Order, _ part: Part) -> Bool {
        running[part, default: []].append(order)
        return running[part]?.count != 1
    }

    private func getFacts(of object: ObjectList.Object, _ order: Order) {
        let entry = order.entry
        let part = Part(owner: ObjectIdentifier(entry), name: object.name, index: nil)
        guard !join(order, part) else { return }
        bucket.send(.get(entry.remote.folder.facts(object.name)), for: entry.topic) { response in
            Result { () throws(DecodeError) in try ObjectFacts(decoding: response.body) }
        } then: { [self] result in
            switch result {
            case .success(.success(let facts)):
                cache.keep(facts, of: object.name, entry.remote)
                for order in running.removeValue(forKey: part) ?? [] { resumed.append(order) }
                begin()
            case .success(.failure(let error)): failDamaged(part, object, entry, "its facts are damaged: \(error)")
            case .failure(let error):
                // The list that follows the first failure shows whether the whole object is gone.
                let isLost = error.kind == .notFound && exchange(&entry.damaged, with: object.name) == object.name
                if isLost { failDamaged(part, object, entry, "its facts are missing") } else { fail(part, entry, error) }
            }
        }
    }

    private func getPiece(of object: ObjectList.Object, _ facts: ObjectFacts, _ order: Order) -> Bool {
        let index = facts.piece(holding: order.want.offset)
        let (part, range) = (
            Part(owner: ObjectIdentifier(order.entry), name: object.name, index: index), facts.range(of: index, in: object)
        )
        guard range.upperBound <= object.size else {
            if !join(order, part) {
                service.context.loop.runNext { self.failDamaged(part, object, order.entry, "it is shorter than its facts say") }
            }
            return true
        }
        let folder = running[part] == nil ? cache.reserve(range.count) : ""
        guard let folder else { return false }
        readAhead(
            order, at: index + 1 < facts.pieces.count ? min(facts.pieces[index + 1].base, object.usableEnd) : object.usableEnd)
        guard !join(order, part) else { return true }
        pace.record(range.count, at: service.now)
        download(index, of: object, facts, order.entry, to: folder) { [self] result in
            let leadsOn = running[part]?.contains { $0.isGuess || $0.ahead > 0 } ?? false
            let piece = (try? result.get()).flatMap { try? $0.get() }.map { CachedPiece($0, at: service.now, leadsOn: leadsOn) }
            cache.fill(range.count, with: piece, of: order.entry.remote)
            switch result {
            case .success(.success):
                for order in running.removeValue(forKey: part) ?? [] { finish(order) }
                order.entry.replica.wakeReaders()
                begin()
            case .success(.failure(.corrupt(_, let position, let reason))):
                failDamaged(part, object, order.entry, "at byte \(position): \(reason)")
            case .success(.failure(let error)):
                bucket.record(BucketError(.localFailure, "\(error)"), of: .read, order.entry.topic)
                fail(part, order.entry, BucketError(.localFailure))
            case .failure(let error): fail(part, order.entry, error)
            }
        }
        return true
    }

    /// The pool makes the file, the bucket fills it, and its thread checks the batches while they are in its caches.
    private func download(
        _ index: Int, of object: ObjectList.Object, _ facts: ObjectFacts, _ entry: TieredReplica, to folder: String,
        then: @escaping (Result<Result<LogPiece, StorageError>, BucketError>) -> Void
    ) {
        let (context, name) = (service.context, entry.remote.folder.log(object.name))
        let (fileSystem, store) = (context.node.environment.fileSystem, bucket.store)
        context.runOnPool({ PieceCache.makeFile(in: folder, fileSystem) }) { [self] made in
            switch made {
            case .failure(let error): then(.success(.failure(.file(error))))
            case .success(let file):
                bucket.send(.download(name, facts.range(of: index, in: object), to: file), for: entry.topic) { _ in
                    Result { () throws(StorageError) in
                        try LogPiece(file, index: index, of: object, facts, path: name, fileSystem, betweenBlocks: store.giveWay)
                    }
                } then: {
                    then($0)
                }
            }
        }
    }

    private func fail(_ part: Part, _ entry: TieredReplica, _ error: BucketError) {
        for order in running.removeValue(forKey: part) ?? [] { finish(order) }
        if [.notFound, .frozen, .localFailure].contains(error.kind) { entry.nextRead = service.now + .seconds(1) }
        // A response of the wrong length may mean that the object was cut after the last listing.
        if error.kind == .notFound || error.kind == .other { service.listings.request(entry) }
        begin()
    }

    /// Readers get an error in the object until the next list, as at damage on the disk.
    private func failDamaged(_ part: Part, _ object: ObjectList.Object, _ entry: TieredReplica, _ reason: String) {
        let fields = [("object", entry.remote.folder.log(object.name)), ("reason", reason)]
        service.context.logger.error("bucket", "an object is damaged: readers get an error there", entry.fields + fields)
        if entry.damaged == part.name {
            let offsets = running[part]?.map(\.want.offset).min() ?? object.name.base
            entry.remote.state.withLock { $0.missing.append(offsets..<object.usableEnd) }
            entry.listExpiry = min(entry.listExpiry, service.now + .seconds(60))
        }
        entry.damaged = part.name
        fail(part, entry, BucketError(.localFailure))
    }
}

// Whether the objects under the id of this cluster are its own. Two clusters with one id, as after a copy of disks, would delete each other's
// records; and a broker with the wrong bucket would take its records for lost.
//
// The object `owner` has a random word that the cluster's key `martlet.remote.owner` has, too. One broker replaces it from time to time: it
// adds a word to the key, and then writes it if the object is unchanged. So of two clusters only one goes on. Until that is decided,
// neither deletes objects. A restore has the word replaced at once, which locks the former cluster out.
//
// Owner: the loop of the `BucketService`.

import Basics
import Bytes
import ClusterImage
import Configuration
import Controller
import Environment
import Metadata
import Operations
import Replicas
import WireProtocol

final class Ownership {
    enum State: Equatable {
        /// The bucket has not told yet.
        case unknown
        case own
        /// The cluster has never written to the bucket.
        case unclaimed
        case foreign(word: String)
        /// The cluster has written to a bucket, and this one has no owner.
        case lacking
    }

    /// Among the words: one of them was written.
    private static let claimed = "claimed"
    private static let wordsKept = 8
    /// A deletion needs a read of the owner that is no older.
    private static let freshness = Duration.seconds(2)

    private unowned let service: BucketService
    /// Nil before the first response; without a word if there is no object.
    private var found: (word: String?, tag: String)?
    private var turn = TieredReplica.Turn()
    private var nextChange: Instant?
    private var parsed: (text: String, words: [String]) = ("", [])
    private var strangeSince: Instant?
    private var readAt = Instant(nanoseconds: .min)
    /// When this process first saw the current word, or that there is none.
    private var unchangedSince: Instant?
    private var hasSeenChange = false
    /// The last word that this process has tried to write.
    private var ownWord: String?
    /// This broker acts for a keeper that does not reach the bucket.
    private var isDeputy = false
    /// The store was found to lack conditional writes.
    private var hasWarnedOfConditions = false

    init(_ service: BucketService) { self.service = service }

    private var image: ClusterImage { service.context.view.image }
    /// Each list of objects asks for them.
    private var words: [String] {
        let text = image.configuration(.broker, "")[TieringConfiguration.ownerKey] ?? ""
        if text != parsed.text { parsed = (text, splitList(text)) }
        return parsed.words
    }
    private var changeInterval: Duration { service.interval(part: 6, atMost: .seconds(600)) }

    /// The position of this broker among the live ones that have a bucket.
    private var rank: Int? {
        image.brokers.values.filter { !$0.isFenced && $0.hasBucket }.map(\.id).sorted().firstIndex(of: service.context.node.nodeId)
    }

    /// Whether this broker replaces the word and writes the catalog for the whole cluster.
    var isKeeper: Bool { rank.map { $0 == 0 || isDeputy } ?? false }

    var isReadOnly: Bool { words.contains(TieringConfiguration.readOnlyOwner) }
    private var isTakingOver: Bool { found?.word.map { words.contains(TieringConfiguration.takeoverPrefix + $0) } ?? false }

    /// Whether this process cannot be a copy that runs beside its original: the word has changed in its favor, or nobody can change it,
    /// as in a full store.
    var isConfirmed: Bool { state == .own && (hasSeenChange || readAt > (unchangedSince ?? readAt) + changeInterval * 3) }

    /// Whether a recent read has shown this cluster as the owner. If the last read is too old, this starts another one.
    func isFreshlyOwn() -> Bool {
        guard state == .own else { return false }
        if service.now - readAt > Ownership.freshness / 2 { turn.next = min(turn.next, service.now) }
        return service.now - readAt <= Ownership.freshness
    }

    var state: State {
        guard let found else { return .unknown }
        guard let word = found.word else { return words.contains(Ownership.claimed) ? .lacking : .unclaimed }
        return words.contains(word) ? .own : .foreign(word: word)
    }

    var isRightBucket: Bool { state != .unknown && state != .lacking }

    var problem: (cause: String, remedy: String, age: Duration)? {
        // The metadata of this broker may be behind the bucket for a moment.
        guard let age = strangeSince.map({ service.now - $0 - .seconds(5) }), age > .zero else { return nil }
        let key = TieringConfiguration.ownerKey
        guard case .foreign = state else {
            return (
                "it is not the one that this cluster has written to, so nothing is uploaded or deleted",
                "correct its name and rsm.config.key.prefix; if its records are gone for good: martlet cluster unset \(key)", age
            )
        }
        return (
            "another cluster with the same id owns it, so nothing is uploaded or deleted",
            "if that cluster is gone for good: martlet cluster restore, with --keep-local if this cluster's own data is to stay; "
                + "otherwise use another rsm.config.key.prefix",
            age
        )
    }

    func check() {
        let (now, state) = (service.now, state)
        strangeSince = [.own, .unknown, .unclaimed].contains(state) || isReadOnly ? nil : strangeSince ?? now
        if let problem {
            service.context.logger.warning("bucket", problem.cause, [("help", problem.remedy)], atMostEvery: .seconds(60))
        }
        let isNeeded = !service.tieredTopics.isEmpty
        if state != .own, isNeeded && !isReadOnly || isTakingOver { turn.next = min(turn.next, now + .milliseconds(500)) }
        guard service.bucket.isReady(.read), turn.take(at: now) else { return }
        service.bucket.send(.get("owner"), expecting: [.notFound], read: { ($0.body.prefix(64).string, $0.tag) }) { [self] result in
            switch result {
            case .success(let (word, tag)): record((word, tag), at: service.now)
            case .failure(let error):
                guard error.kind == .notFound else { return turn.end(next: service.now + .seconds(1)) }
                record((nil, ""), at: service.now)
            }
            keep(isNeeded) { [self] in turn.end(next: service.now + changeInterval / 10) }
        }
    }

    private func record(_ owner: (word: String?, tag: String), at time: Instant) {
        let previous = exchange(&found, with: owner)
        readAt = time
        if let previous, previous.word != owner.word {
            hasSeenChange = true
            unchangedSince = time
            isDeputy = isDeputy && owner.word == ownWord
            if previous.word == nil { service.forgetContents() }
        }
        if unchangedSince == nil || owner.word == nil && service.tieredTopics.isEmpty { unchangedSince = time }
        let allowance = (state == .own ? changeInterval * 3 : .zero) + .seconds(10) * (rank ?? 0)
        guard state == .own || state == .unclaimed || isTakingOver else { return unchangedSince = time }
        if rank ?? 0 > 0, time - (unchangedSince ?? time) > allowance { isDeputy = true }
    }

    private func keep(_ isNeeded: Bool, then: @escaping () -> Void) {
        guard isKeeper, let found, state == .own || state == .unclaimed && isNeeded || isTakingOver, !isReadOnly,
            service.bucket.isReady(.write)
        else {
            return then()
        }
        if state == .own, !words.contains(Ownership.claimed) { return change(.append, [Ownership.claimed]) { _ in then() } }
        let old = words.filter {
            $0 != Ownership.claimed && $0 != found.word && (state == .own || !$0.hasPrefix(TieringConfiguration.takeoverPrefix))
        }.dropLast(Ownership.wordsKept)
        guard old.count < Ownership.wordsKept else { return change(.subtract, Array(old)) { _ in then() } }
        // A copy that is started waits longer than its original, so that the original keeps the bucket.
        nextChange = nextChange ?? service.now + (state == .own ? changeInterval * 2 : .zero)
        guard nextChange ?? .distantFuture <= service.now || state != .own else { return then() }
        var random = RandomSourceGenerator(service.context.node.environment.random)
        let word = "\(Uuid.random(using: &random))"
        change(.append, [word]) { [self] isStored in
            guard isStored else { return then() }
            ownWord = word
            // Some releases of Ceph accept a tag only without its quotes.
            let bareTag = String(decoding: found.tag.utf8.filter { $0 != UInt8(ascii: "\"") }, as: UTF8.self)
            let conditions: [BucketRequest.Condition] =
                found.word == nil ? [.absent] : [.unchanged(tag: found.tag), .unchanged(tag: bareTag)]
            write(word, replacing: found.word, conditions[...], then: then)
        }
    }

    /// Tries each condition while the store rejects it for an unchanged object, and then writes without one. Two clusters can then both
    /// succeed, but only the last one finds its word at the next read.
    private func write(
        _ word: String, replacing old: String?, _ conditions: ArraySlice<BucketRequest.Condition>, then: @escaping () -> Void
    ) {
        if conditions.isEmpty, !exchange(&hasWarnedOfConditions, with: true) {
            service.context.logger.warning(
                "bucket", "the store rejects conditional writes, so the owner object is written without them")
        }
        let rejections: Set<BucketError.Kind> = conditions.isEmpty ? [] : [.conditionFailed, .notImplemented]
        service.bucket.send(.put("owner", ByteSlice(Array(word.utf8)), conditions.first), expecting: rejections, read: { _ in }) {
            [self] result in
            nextChange = service.now + changeInterval
            guard case .failure(let error) = result, rejections.contains(error.kind) else { return then() }
            service.bucket.send(.get("owner"), expecting: [.notFound], read: { $0.body.prefix(64).string }) { [self] current in
                if case .failure(let error) = current, error.kind != .notFound { return then() }
                guard (try? current.get()) == old else { return then() }
                write(word, replacing: old, conditions.dropFirst(), then: then)
            }
        }
    }

    private func change(_ operation: ConfigurationChange.Operation, _ words: [String], then: @escaping (Bool) -> Void) {
        service.changeCluster(TieringConfiguration.ownerKey, operation, words.joined(separator: ","), then: then)
    }
}

extension BucketService {
    /// Changes a key of the cluster. `then` learns whether the controller has done it.
    func changeCluster(_ key: String, _ operation: ConfigurationChange.Operation, _ value: String?, then: @escaping (Bool) -> Void)
    {
        let request = IncrementalAlterConfigsRequest {
            let change = IncrementalAlterConfigsRequest.AlterableConfig {
                ($0.name, $0.configOperation, $0.value) = (key, operation.rawValue, value)
            }
            $0.resources = [.init { ($0.resourceType, $0.configs) = (ConfigurationResource.Kind.broker.rawValue, [change]) }]
        }
        context.node.sendToController(request, timeout: .seconds(10), on: context.loop) { [self] result in
            guard !bucket.isClosed else { return }
            let response = (try? result.get())?.responses.first
            if let response, response.errorCode.isError, !response.errorCode.isRetriable {
                let fields = [("key", key), ("reason", response.errorMessage ?? response.errorCode.message)]
                context.logger.warning(
                    "bucket", "the controller refuses a change of the cluster's settings", fields, atMostEvery: .seconds(60))
            }
            then(response?.errorCode == ErrorCode.none)
        }
    }
}

// Whether the objects under the id of this cluster are its own. Two clusters with one id, as after a copy of disks, would delete each other's
// records; and a broker with the wrong bucket would take its records for lost.
//
// The object `owner` has a random word that the cluster's key `martlet.remote.owner` has, too. One broker replaces it from time to time: it
// adds a word to the key, and then writes it if the object is unchanged. So of two clusters only one goes on.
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

    private unowned let service: BucketService
    /// Nil before the first response; without a word if there is no object.
    private var found: (word: String?, tag: String)?
    private var turn = TieredReplica.Turn()
    private var nextChange: Instant?
    private var parsed: (text: String, words: [String]) = ("", [])
    private var strangeSince: Instant?

    init(_ service: BucketService) { self.service = service }

    private var image: ClusterImage { service.context.view.image }
    /// Each list of objects asks for them.
    private var words: [String] {
        let text = image.configuration(.broker, "")[TieringConfiguration.ownerKey] ?? ""
        if text != parsed.text { parsed = (text, splitList(text)) }
        return parsed.words
    }
    private var changeInterval: Duration { service.interval(part: 6, atMost: .seconds(600)) }

    /// The broker that does what one does for the whole cluster.
    var isKeeper: Bool { image.brokers.values.filter { !$0.isFenced }.map(\.id).min() == service.context.node.nodeId }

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
            "if that cluster is gone for good, martlet cluster restore takes the bucket over; else use another rsm.config.key.prefix",
            age
        )
    }

    func check() {
        let (now, state) = (service.now, state)
        strangeSince = [.own, .unknown, .unclaimed].contains(state) ? nil : strangeSince ?? now
        if let problem {
            service.context.logger.warning("bucket", problem.cause, [("help", problem.remedy)], atMostEvery: .seconds(60))
        }
        let isNeeded = !service.tieredTopics.isEmpty
        if state != .own, isNeeded { turn.next = min(turn.next, now + .milliseconds(500)) }
        guard service.bucket.isReady(.read), turn.take(at: now) else { return }
        service.bucket.send(.get("owner"), expecting: [.notFound], read: { ($0.body.prefix(64).string, $0.tag) }) { [self] result in
            switch result {
            case .success(let (word, tag)): found = (word, tag)
            case .failure(let error):
                guard error.kind == .notFound else { return turn.end(next: service.now + .seconds(1)) }
                found = (nil, "")
            }
            keep(isNeeded) { [self] in turn.end(next: service.now + changeInterval / 10) }
        }
    }

    private func keep(_ isNeeded: Bool, then: @escaping () -> Void) {
        guard isKeeper, let found, state == .own || state == .unclaimed && isNeeded, service.bucket.isReady(.write) else {
            return then()
        }
        if state == .own, !words.contains(Ownership.claimed) { return change(.append, [Ownership.claimed]) { _ in then() } }
        let old = words.filter { $0 != Ownership.claimed && $0 != found.word }.dropLast(Ownership.wordsKept)
        guard old.count < Ownership.wordsKept else { return change(.subtract, Array(old)) { _ in then() } }
        // A copy that is started waits longer than its original, so that the original keeps the bucket.
        nextChange = nextChange ?? service.now + (state == .own ? changeInterval * 2 : .zero)
        guard nextChange ?? .distantFuture <= service.now || state == .unclaimed else { return then() }
        var random = RandomSourceGenerator(service.context.node.environment.random)
        let word = "\(Uuid.random(using: &random))"
        change(.append, [word]) { [self] isStored in
            guard isStored else { return then() }
            let request = BucketRequest.put(
                "owner", ByteSlice(Array(word.utf8)), found.word == nil ? .absent : .unchanged(tag: found.tag))
            service.bucket.send(request, expecting: [.conditionFailed], read: { _ in }) { [self] _ in
                nextChange = service.now + changeInterval
                then()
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

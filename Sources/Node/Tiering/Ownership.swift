// Checks that the bucket belongs to this cluster. Two clusters with one ID, as after a disk copy, would delete each
// other's records, and a broker with the wrong bucket would consider its records lost.
//
// The object `owner` holds a random token that is also in the cluster setting `martlet.remote.owner`. One broker, the
// keeper, rotates it: it adds a new token to the setting, and then writes it with a conditional PUT. Only one of two
// clusters can win, and neither deletes objects until that is decided. A restore rotates the token at once, which
// fences the former cluster.
//
// Owner: loop 0.

import Basics
import Bytes
import ClusterImage
import Configuration
import Controller
import DataPath
import Environment
import KafkaProtocol
import MetadataService
import ReplicaManagement

final class Ownership {
    enum State: Equatable {
        /// The owner object has not been read yet.
        case unknown
        case owned
        /// The cluster has never written to the bucket.
        case unclaimed
        case foreign(token: String)
        /// The cluster has written an owner object before, but this bucket has none.
        case ownerMissing
    }

    /// Marker in the token list: this cluster has written an owner object.
    private static let claimed = "claimed"
    private static let retainedTokenCount = 8

    private unowned let service: BucketService
    /// The owner object's token and ETag. Nil before the first read; the token is nil if the object is missing.
    private var ownerObject: (token: String?, tag: String)?
    private var slot = TieredReplica.TaskSlot()
    private var nextRotation: Instant?
    private var parsed: (text: String, tokens: [String]) = ("", [])
    private var ownerMismatchSince: Instant?
    private var readAt = Instant(nanoseconds: .min)
    /// When this process first saw the current token, or its absence.
    private var unchangedSince: Instant?
    private var hasSeenChange = false
    /// The last token that this process tried to write.
    private var ownToken: String?
    /// Whether this broker is standing in for a keeper that cannot reach the bucket.
    private var isActingKeeper = false
    /// The store was found to lack conditional writes.
    private var hasWarnedOfConditions = false

    init(_ service: BucketService) { self.service = service }

    private var image: ClusterImage { service.context.view.image }
    /// Cached, because every listing needs them.
    private var ownerTokens: [String] {
        let text = image.configuration(.broker, name: "")[TieringConfiguration.ownerKey] ?? ""
        if text != parsed.text { parsed = (text, splitList(text)) }
        return parsed.tokens
    }
    private var rotationInterval: Duration { service.interval(divisor: 6, atMost: .seconds(600)) }

    /// This broker's index, in ID order, among the unfenced brokers that have a bucket configured.
    private var rank: Int? {
        image.brokers.values.filter { !$0.isFenced && $0.hasBucket }.map(\.id).sorted().firstIndex(
            of: service.context.node.nodeId)
    }

    /// Whether this broker rotates the token and writes the catalog. The keeper is the broker of rank 0. Others stand
    /// in, staggered by rank, if the token stays unchanged for too long.
    var isKeeper: Bool { rank.map { $0 == 0 || isActingKeeper } ?? false }

    /// Whether the cluster was restored for a recovery drill and only reads the bucket.
    var isReadOnly: Bool { ownerTokens.contains(TieringConfiguration.readOnlyOwner) }
    /// Whether a restore has told this cluster to replace the bucket's current token.
    private var isTakingOver: Bool {
        ownerObject?.token.map { ownerTokens.contains(TieringConfiguration.takeoverPrefix + $0) } ?? false
    }

    /// Whether this cluster is taken not to be a copy running alongside its original. That holds once the token has
    /// rotated in its favor, or has stayed unchanged for three rotation intervals, as when the store is full and no
    /// cluster can rotate it.
    var isConfirmed: Bool {
        state == .owned && (hasSeenChange || readAt > (unchangedSince ?? readAt) + rotationInterval * 3)
    }

    /// Reads the owner object now, and reports whether this cluster owns the bucket. `state` can be a minute old, and a
    /// restore may have fenced this cluster since.
    func verify(completion: @escaping (Bool) -> Void) {
        service.bucket.send(.get("owner"), expecting: [.notFound], decode: { $0.body.prefix(64).string }) {
            [self] result in
            let isOwner = (try? result.get()).map(ownerTokens.contains) ?? false
            if !isOwner { slot.next = min(slot.next, service.now) }
            completion(isOwner)
        }
    }

    var state: State {
        guard let ownerObject else { return .unknown }
        guard let token = ownerObject.token else {
            return ownerTokens.contains(Ownership.claimed) ? .ownerMissing : .unclaimed
        }
        return ownerTokens.contains(token) ? .owned : .foreign(token: token)
    }

    /// False if the bucket has not been read yet or may be the wrong one. True even if another cluster with this ID
    /// owns it.
    var isExpectedBucket: Bool { state != .unknown && state != .ownerMissing }

    var problem: (cause: String, remedy: String, age: Duration)? {
        // Allow a grace period, because this broker's metadata may briefly lag behind the bucket.
        guard let age = ownerMismatchSince.map({ service.now - $0 - .seconds(5) }), age > .zero else { return nil }
        let key = TieringConfiguration.ownerKey
        guard case .foreign = state else {
            return (
                "it is not the one that this cluster has written to, so nothing is uploaded or deleted",
                """
                correct its name and rsm.config.key.prefix; if its records are gone for good: martlet cluster \
                unset \(key)
                """,
                age
            )
        }
        return (
            "another cluster with the same id owns it, so nothing is uploaded or deleted",
            """
            if that cluster is gone for good: martlet cluster restore, with --keep-local if this cluster's own \
            data is to stay; otherwise use another rsm.config.key.prefix
            """,
            age
        )
    }

    /// Reads the owner object when due, and rotates the token if this broker is the keeper. Called on every tick of
    /// `BucketService`.
    func check() {
        let now = service.now
        let state = state
        ownerMismatchSince =
            [.owned, .unknown, .unclaimed].contains(state) || isReadOnly ? nil : ownerMismatchSince ?? now
        if let problem {
            service.context.logger.warning(
                "bucket", message: problem.cause, fields: [("help", problem.remedy)], atMostEvery: .seconds(60))
        }
        let isNeeded = !service.tieredTopics.isEmpty
        if state != .owned, isNeeded && !isReadOnly || isTakingOver {
            slot.next = min(slot.next, now + .milliseconds(500))
        }
        guard service.bucket.isReady(.read), slot.acquire(at: now) else { return }
        service.bucket.send(.get("owner"), expecting: [.notFound], decode: { ($0.body.prefix(64).string, $0.etag) }) {
            [self] result in
            switch result {
            case .success(let (token, tag)): record((token, tag), at: service.now)
            case .failure(let error):
                guard error.kind == .notFound else { return slot.release(next: service.now + .seconds(1)) }
                record((nil, ""), at: service.now)
            }
            rotateToken(isNeeded) { [self] in slot.release(next: service.now + rotationInterval / 10) }
        }
    }

    private func record(_ owner: (token: String?, tag: String), at time: Instant) {
        let previous = exchange(&ownerObject, with: owner)
        readAt = time
        if let previous, previous.token != owner.token {
            hasSeenChange = true
            unchangedSince = time
            isActingKeeper = isActingKeeper && owner.token == ownToken
            if previous.token == nil { service.invalidateBucketState() }
        }
        if unchangedSince == nil || owner.token == nil && service.tieredTopics.isEmpty { unchangedSince = time }
        let allowance = (state == .owned ? rotationInterval * 3 : .zero) + .seconds(10) * (rank ?? 0)
        guard state == .owned || state == .unclaimed || isTakingOver else {
            unchangedSince = time
            return
        }
        if rank ?? 0 > 0, time - (unchangedSince ?? time) > allowance { isActingKeeper = true }
    }

    private func rotateToken(_ isNeeded: Bool, completion: @escaping () -> Void) {
        guard isKeeper, let ownerObject, state == .owned || state == .unclaimed && isNeeded || isTakingOver,
            !isReadOnly, service.bucket.isReady(.write)
        else {
            return completion()
        }
        if state == .owned, !ownerTokens.contains(Ownership.claimed) {
            return alterOwnerTokens(.append, ownerTokens: [Ownership.claimed]) { _ in completion() }
        }
        let old = ownerTokens.filter {
            $0 != Ownership.claimed && $0 != ownerObject.token
                && (state == .owned || !$0.hasPrefix(TieringConfiguration.takeoverPrefix))
        }.dropLast(Ownership.retainedTokenCount)
        guard old.count < Ownership.retainedTokenCount else {
            return alterOwnerTokens(.subtract, ownerTokens: Array(old)) { _ in completion() }
        }
        // A newly started copy waits longer than the running original, so that the original keeps the bucket.
        nextRotation = nextRotation ?? service.now + (state == .owned ? rotationInterval * 2 : .zero)
        guard nextRotation ?? .distantFuture <= service.now || state != .owned else { return completion() }
        var random = RandomSourceGenerator(service.context.node.environment.random)
        let token = "\(Uuid.random(using: &random))"
        alterOwnerTokens(.append, ownerTokens: [token]) { [self] isStored in
            guard isStored else { return completion() }
            ownToken = token
            // Some Ceph releases accept an ETag only without its quotes.
            let bareTag = String(decoding: ownerObject.tag.utf8.filter { $0 != UInt8(ascii: "\"") }, as: UTF8.self)
            let conditions: [BucketRequest.Condition] =
                ownerObject.token == nil ? [.absent] : [.unchanged(tag: ownerObject.tag), .unchanged(tag: bareTag)]
            write(token, replacing: ownerObject.token, conditions: conditions[...], completion: completion)
        }
    }

    /// Tries each condition while the store wrongly rejects it, and finally writes unconditionally. Two clusters can
    /// then both succeed, but only the last finds its token at the next read.
    private func write(
        _ token: String, replacing old: String?, conditions: ArraySlice<BucketRequest.Condition>,
        completion: @escaping () -> Void
    ) {
        if conditions.isEmpty, !exchange(&hasWarnedOfConditions, with: true) {
            service.context.logger.warning(
                "bucket",
                message: "the object store rejects conditional writes, so the owner object is written unconditionally")
        }
        let rejections: Set<BucketError.Kind> = conditions.isEmpty ? [] : [.conditionFailed, .notImplemented]
        service.bucket.send(
            .put("owner", ByteSlice(Array(token.utf8)), conditions.first), expecting: rejections, decode: { _ in }
        ) {
            [self] result in
            nextRotation = service.now + rotationInterval
            guard case .failure(let error) = result, rejections.contains(error.kind) else { return completion() }
            service.bucket.send(.get("owner"), expecting: [.notFound], decode: { $0.body.prefix(64).string }) {
                [self] current in
                if case .failure(let error) = current, error.kind != .notFound { return completion() }
                guard (try? current.get()) == old else { return completion() }
                write(token, replacing: old, conditions: conditions.dropFirst(), completion: completion)
            }
        }
    }

    private func alterOwnerTokens(
        _ operation: ConfigurationChange.Operation, ownerTokens: [String], completion: @escaping (Bool) -> Void
    ) {
        service.alterClusterSetting(
            TieringConfiguration.ownerKey, operation: operation, value: ownerTokens.joined(separator: ","),
            completion: completion)
    }
}

extension BucketService {
    /// Changes a cluster-wide setting, and reports whether the controller applied it.
    func alterClusterSetting(
        _ key: String, operation: ConfigurationChange.Operation, value: String?, completion: @escaping (Bool) -> Void
    ) {
        let request = IncrementalAlterConfigsRequest {
            let change = IncrementalAlterConfigsRequest.AlterableConfig {
                $0.name = key
                $0.configOperation = operation.rawValue
                $0.value = value
            }
            $0.resources = [
                .init {
                    $0.resourceType = ConfigurationResource.Kind.broker.rawValue
                    $0.configs = [change]
                }
            ]
        }
        context.node.sendToController(request, timeout: .seconds(10), on: context.loop) { [self] result in
            guard !bucket.isClosed else { return }
            let response = (try? result.get())?.responses.first
            if let response, response.errorCode.isError, !response.errorCode.isRetriable {
                let fields = [("key", key), ("reason", response.errorMessage ?? response.errorCode.message)]
                context.logger.warning(
                    "bucket", message: "the controller rejected a cluster setting change", fields: fields,
                    atMostEvery: .seconds(60))
            }
            completion(response?.errorCode == ErrorCode.none)
        }
    }
}

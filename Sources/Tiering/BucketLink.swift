// The way of one loop to the bucket: puts the id of the cluster before each name, counts, and pauses a kind of request while the store
// refuses it. So a bucket that takes no writes is still read.
//
// Owner: the loop.

import Basics
import Bytes
import Channel
import Configuration
import Environment
import Log
import Metadata
import Monitoring
import Operations

final class BucketLink {
    typealias Operation = BucketRequest.Operation

    private static let concurrencyMax = 16
    /// Readers wait for these pauses.
    private static let readPauseMax = Duration.seconds(2)

    private struct Trouble {
        var error: BucketError
        var since: Instant
        var last: Instant
        var backoff: Backoff
        var retryAt: Instant
        var isOfUpload = false
    }

    let context: LoopContext
    let store: any Bucket
    let prefix: String
    private var troubles: [Operation: Trouble] = [:]
    let delays: ClosedRange<Duration>
    /// By topic; what belongs to none has an empty name.
    var traffic: [String: BucketSample.Traffic] = [:]
    /// How many requests of one kind may be in flight. It is halved when the store is busy.
    private(set) var concurrency = BucketLink.concurrencyMax
    var isClosed = false

    init(_ context: LoopContext, _ store: any Bucket) {
        (self.context, self.store, prefix) = (context, store, context.node.identity.clusterId + "/")
        let limits = ["ms", "max.ms"].map {
            Duration.milliseconds(
                Int64(min(context.node.configuration.int("remote.log.manager.task.retry.backoff." + $0), 300_000)))
        }
        delays = min(limits[0], limits[1])...limits[1]
    }

    private var now: Instant { context.loop.now }

    func isFailing(_ operation: Operation) -> Bool { troubles[operation] != nil }

    func isReady(_ operation: Operation) -> Bool { troubles[operation].map { $0.retryAt <= now } ?? true }

    /// `then` gets what `read` makes of the response. That runs outside of the loop. The errors `expected` count as no failures.
    func send<Value: Sendable>(
        _ request: BucketRequest, for topic: String = "", expecting expected: Set<BucketError.Kind> = [],
        read: @escaping @Sendable (BucketResponse) -> Value, then: @escaping (Result<Value, BucketError>) -> Void
    ) {
        let finish = { [self] (result: Result<Value, BucketError>) in
            guard !isClosed else { return }
            if case .failure(let error) = result, !expected.contains(error.kind) {
                traffic[topic, default: BucketSample.Traffic()].errors[request.operation, default: 0] += 1
                record(error, of: request.operation, topic)
                if case .upload = request, error.kind != .localFailure { troubles[.write]?.isOfUpload = true }
            } else {
                recordSuccess(of: request, topic)
            }
            then(result)
        }
        traffic[topic, default: BucketSample.Traffic()].requests[request.operation, default: 0] += 1
        let back = Confined(finish, to: context.loop)
        store.send(request.below(prefix)) { result in
            let value = result.map(read)
            back.confinement.post { back.value(value) }
        }
    }

    /// `then` learns whether the request was done.
    func send(_ request: BucketRequest, for topic: String = "", then: @escaping (Bool) -> Void) {
        send(request, for: topic, read: { _ in }, then: { then((try? $0.get()) != nil) })
    }

    /// Lists what is below `folder`, page by page, up to about `countMax` names. `read` gets each without the folder. Nil after a failure.
    func list<Value: Sendable>(
        _ folder: String, for topic: String = "", countMax: Int = .max, after: String = "", known: [Value] = [],
        read: @escaping @Sendable (_ name: Substring, _ size: Int) -> Value?, then: @escaping ([Value]?) -> Void
    ) {
        let skipped = (prefix + folder).count
        send(.list(prefix: folder, after: after), for: topic) { page in
            (
                values: page.listed.compactMap { read($0.name.dropFirst(skipped), $0.size) },
                last: page.hasMore ? page.listed.last?.name : nil
            )
        } then: { [self] result in
            guard let page = try? result.get() else { return then(nil) }
            guard let last = page.last.map({ String($0.dropFirst(prefix.count)) }), known.count + page.values.count < countMax
            else {
                return then(known + page.values)
            }
            // A list that does not go on would never end.
            guard after.utf8.lexicographicallyPrecedes(last.utf8) else { return then(nil) }
            list(folder, for: topic, countMax: countMax, after: last, known: known + page.values, read: read, then: then)
        }
    }

    /// Sends one request after the other, until one fails. `then` learns whether all were done.
    func send(all requests: ArraySlice<BucketRequest>, for topic: String = "", then: @escaping (Bool) -> Void) {
        guard let first = requests.first else { return then(true) }
        send(first, for: topic) { $0 ? self.send(all: requests.dropFirst(), for: topic, then: then) : then(false) }
    }

    // MARK: Failures

    private func recordSuccess(of request: BucketRequest, _ topic: String) {
        switch request {
        case .upload(_, let upload): traffic[topic]?.bytes[.write, default: 0] += upload.range.count
        case .download(_, let range, _): traffic[topic]?.bytes[.read, default: 0] += range.count
        default: break
        }
        concurrency = min(concurrency + 1, BucketLink.concurrencyMax)
        // A store that is full, or a proxy with a limit, may still take small objects.
        if case .put = request, troubles[.write]?.isOfUpload == true { return }
        guard troubles.removeValue(forKey: request.operation) != nil else { return }
        context.logger.info(
            "bucket", "the bucket works again", [("operation", request.operation.rawValue)], atMostEvery: .seconds(10))
    }

    func record(_ error: BucketError, of operation: Operation, _ topic: String) {
        var trouble =
            troubles[operation]
            ?? Trouble(
                error: error, since: now, last: now, backoff: Backoff(from: delays.lowerBound, to: delays.upperBound), retryAt: now)
        (trouble.error, trouble.last) = (error, now)
        if error.kind == .busy { concurrency = max(1, concurrency / 2) }
        // These are of one object, and others can be used.
        if trouble.retryAt <= now, ![.notFound, .frozen, .localFailure].contains(error.kind) {
            let delay = trouble.backoff.next()
            trouble.retryAt = now + (operation == .read || operation == .list ? min(delay, BucketLink.readPauseMax) : delay)
        }
        troubles[operation] = trouble
        let fields = [("operation", operation.rawValue), ("topic", topic), ("reason", error.detail), ("help", error.remedy)]
        context.logger.warning(
            "bucket", "a request to the bucket has failed, and is tried again: \(error.cause)", fields.filter { !$0.1.isEmpty },
            atMostEvery: .seconds(30))
    }

    /// What has failed lately, each cause once. The age ends with the last failure, so that a single one has none.
    var problems: [(cause: String, remedy: String, age: Duration)] {
        let recent = troubles.values.filter { now - $0.last < delays.upperBound + .seconds(90) }
        return BucketError.Kind.allCases.compactMap { kind in
            let age = recent.filter { $0.error.kind == kind }.map { $0.last - $0.since }.max()
            return age.map { (BucketError(kind).cause, BucketError(kind).remedy, $0) }
        }
    }
}

extension BucketRequest {
    fileprivate func below(_ folder: String) -> BucketRequest {
        switch self {
        case .put(let name, let body, let condition): .put(folder + name, body, condition)
        case .upload(let name, let upload): .upload(folder + name, upload)
        case .get(let name): .get(folder + name)
        case .download(let name, let range, let file): .download(folder + name, range, to: file)
        case .list(let prefix, let after, let byFolders):
            .list(prefix: folder + prefix, after: after.isEmpty ? "" : folder + after, byFolders: byFolders)
        case .delete(let name): .delete(folder + name)
        }
    }
}

/// Lets work begin only as fast as a quota of bytes allows (KIP-956).
struct Pace {
    private var next = Instant(nanoseconds: .min)
    private var rate = Int.max

    /// When the next work may begin. Another quota than before counts from now on.
    mutating func next(at rate: Int) -> Instant {
        if exchange(&self.rate, with: rate) != rate { next = Instant(nanoseconds: .min) }
        return next
    }

    mutating func record(_ bytes: Int, at now: Instant) {
        if rate < .max { next = max(next, now) + .seconds(Double(bytes) / Double(max(1, rate))) }
    }
}

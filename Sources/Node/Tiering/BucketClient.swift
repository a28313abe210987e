// Sends tiered storage requests to the object store. It prefixes names with the cluster ID, collects metrics, and
// tracks a separate backoff for each operation type, so a bucket that rejects writes can still be read. It does not
// delay, limit or retry requests itself: callers check `isReady` and `concurrency` before sending.
//
// Owner: event loop 0.

import Basics
import Bytes
import Configuration
import DataPath
import Environment
import KafkaConnection
import Log
import MetadataService
import Monitoring

final class BucketClient {
    typealias Operation = BucketRequest.Operation

    private static let maxConcurrency = 16
    /// Kept short, because consumers wait during this backoff.
    private static let maxReadBackoff = Duration.seconds(2)

    private struct FailureState {
        var error: BucketError
        var since: Instant
        var last: Instant
        var backoff: Backoff
        var retryAt: Instant
        var isUploadFailure = false
    }

    let context: LoopContext
    let store: any Bucket
    let prefix: String
    private var failures: [Operation: FailureState] = [:]
    let backoffRange: ClosedRange<Duration>
    /// By topic. Cluster-wide requests use the empty name.
    var traffic: [String: BucketSample.Traffic] = [:]
    /// How many requests of one kind callers should have in flight. It is halved when the store reports that it is
    /// busy, and grows by one with each success.
    private(set) var concurrency = BucketClient.maxConcurrency
    /// Once set, completions are no longer called.
    var isClosed = false

    init(_ context: LoopContext, store: any Bucket) {
        self.context = context
        self.store = store
        prefix = context.node.identity.clusterId + "/"
        let limits = [BrokerKeys.remoteLogManagerTaskRetryBackoffMs, BrokerKeys.remoteLogManagerTaskRetryBackoffMaxMs]
            .map {
                Duration.milliseconds(
                    Int64(min(context.node.configuration[$0], 300_000)))
            }
        backoffRange = min(limits[0], limits[1])...limits[1]
    }

    private var now: Instant { context.loop.now }

    func isFailing(_ operation: Operation) -> Bool { failures[operation] != nil }

    /// Whether `operation` is not backing off.
    func isReady(_ operation: Operation) -> Bool { failures[operation].map { $0.retryAt <= now } ?? true }

    /// `decode` decodes the response off the event loop. Errors in `expected` are passed on, but cause no backoff.
    func send<Value: Sendable>(
        _ request: BucketRequest, for topic: String = "", expecting expected: Set<BucketError.Kind> = [],
        decode: @escaping @Sendable (BucketResponse) -> Value,
        completion: @escaping (Result<Value, BucketError>) -> Void
    ) {
        let finish = { [self] (result: Result<Value, BucketError>) in
            guard !isClosed else { return }
            if case .failure(let error) = result, !expected.contains(error.kind) {
                traffic[topic, default: BucketSample.Traffic()].errors[request.operation, default: 0] += 1
                recordFailure(error, of: request.operation, topic: topic)
                if case .upload = request, error.kind != .localFailure { failures[.write]?.isUploadFailure = true }
            } else {
                recordSuccess(of: request, topic: topic)
            }
            completion(result)
        }
        traffic[topic, default: BucketSample.Traffic()].requests[request.operation, default: 0] += 1
        let callback = Confined(finish, to: context.loop)
        store.send(request.prefixed(prefix)) { result in
            let value = result.map(decode)
            callback.confinement.post { callback.value(value) }
        }
    }

    /// Reports whether the request succeeded.
    func send(_ request: BucketRequest, for topic: String = "", completion: @escaping (Bool) -> Void) {
        send(request, for: topic, decode: { _ in }, completion: { completion((try? $0.get()) != nil) })
    }

    /// Lists a prefix page by page, and stops after the page that reaches `maxCount` values. `decode` gets each name
    /// without the prefix, and returns nil to skip it. Reports nil on failure.
    func list<Value: Sendable>(
        _ directory: String, for topic: String = "", maxCount: Int = .max, after: String = "", existing: [Value] = [],
        decode: @escaping @Sendable (_ name: Substring, _ size: Int) -> Value?, completion: @escaping ([Value]?) -> Void
    ) {
        let skipped = (prefix + directory).count
        send(.list(prefix: directory, after: after), for: topic) { page in
            (
                values: page.listed.compactMap { decode($0.name.dropFirst(skipped), $0.size) },
                last: page.hasMore ? page.listed.last?.name : nil
            )
        } completion: { [self] result in
            guard let page = try? result.get() else { return completion(nil) }
            guard let last = page.last.map({ String($0.dropFirst(prefix.count)) }),
                existing.count + page.values.count < maxCount
            else {
                return completion(existing + page.values)
            }
            // Pagination that does not advance would loop forever.
            guard after.utf8.lexicographicallyPrecedes(last.utf8) else { return completion(nil) }
            list(
                directory, for: topic, maxCount: maxCount, after: last, existing: existing + page.values,
                decode: decode, completion: completion)
        }
    }

    /// Sends the requests in order until one fails, and reports whether all succeeded.
    func send(all requests: ArraySlice<BucketRequest>, for topic: String = "", completion: @escaping (Bool) -> Void) {
        guard let first = requests.first else { return completion(true) }
        send(first, for: topic) { succeeded in
            guard succeeded else { return completion(false) }
            self.send(all: requests.dropFirst(), for: topic, completion: completion)
        }
    }

    // MARK: Failures

    private func recordSuccess(of request: BucketRequest, topic: String) {
        switch request {
        case .upload(_, let upload): traffic[topic]?.bytes[.write, default: 0] += upload.range.count
        case .download(_, let range, _): traffic[topic]?.bytes[.read, default: 0] += range.count
        default: break
        }
        concurrency = min(concurrency + 1, BucketClient.maxConcurrency)
        // A successful small PUT does not clear an upload failure: a full store, or a proxy with a size limit, may
        // still accept small objects.
        if case .put = request, failures[.write]?.isUploadFailure == true { return }
        guard failures.removeValue(forKey: request.operation) != nil else { return }
        context.logger.info(
            "bucket", message: "bucket requests are succeeding again",
            fields: [("operation", request.operation.rawValue)],
            atMostEvery: .seconds(10))
    }

    func recordFailure(_ error: BucketError, of operation: Operation, topic: String) {
        var failure =
            failures[operation]
            ?? FailureState(
                error: error, since: now, last: now,
                backoff: Backoff(from: backoffRange.lowerBound, to: backoffRange.upperBound),
                retryAt: now)
        failure.error = error
        failure.last = now
        if error.kind == .busy { concurrency = max(1, concurrency / 2) }
        // These errors concern a single object, so other requests need no backoff.
        if failure.retryAt <= now, ![.notFound, .frozen, .localFailure].contains(error.kind) {
            let delay = failure.backoff.next()
            failure.retryAt =
                now + (operation == .read || operation == .list ? min(delay, BucketClient.maxReadBackoff) : delay)
        }
        failures[operation] = failure
        let fields = [
            ("operation", operation.rawValue), ("topic", topic), ("reason", error.detail), ("help", error.remedy),
        ]
        context.logger.warning(
            "bucket", message: "a bucket request failed and will be retried: \(error.cause)",
            fields: fields.filter { !$0.1.isEmpty }, atMostEvery: .seconds(30))
    }

    /// Recent failures by cause. The age spans the first to the last failure, so it is zero for a single one.
    var problems: [(cause: String, remedy: String, age: Duration)] {
        let recent = failures.values.filter { now - $0.last < backoffRange.upperBound + .seconds(90) }
        return BucketError.Kind.allCases.compactMap { kind in
            let age = recent.filter { $0.error.kind == kind }.map { $0.last - $0.since }.max()
            return age.map { (BucketError(kind).cause, BucketError(kind).remedy, $0) }
        }
    }
}

extension BucketRequest {
    fileprivate func prefixed(_ directory: String) -> BucketRequest {
        switch self {
        case .put(let name, let body, let condition): .put(directory + name, body, condition)
        case .upload(let name, let upload): .upload(directory + name, upload)
        case .get(let name): .get(directory + name)
        case .download(let name, let range, let file): .download(directory + name, range, to: file)
        case .list(let prefix, let after, let byDirectories):
            .list(
                prefix: directory + prefix, after: after.isEmpty ? "" : directory + after, byDirectories: byDirectories)
        case .delete(let name): .delete(directory + name)
        }
    }
}

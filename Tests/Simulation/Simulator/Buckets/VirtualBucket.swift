// A simulated object store. Requests may be lost, applied without a response, or applied late or twice, and listings
// may be stale.

import Basics
import Bytes
import Environment

/// Proof of `@unchecked Sendable`: as for `Simulator`.
final class VirtualBucket: @unchecked Sendable {
    private static let pageSize = 7

    private let simulator: Simulator
    private(set) var objects: [String: (bytes: [UInt8], since: Int64)] = [:]
    /// The names of all objects that there have been.
    private(set) var written: Set<String> = []
    /// The share of requests that go wrong, in percent.
    var faultRate = 0
    /// `outage` fails all requests; `writeError` fails only writes.
    var outage: BucketError.Kind?
    var writeError: BucketError.Kind?
    /// Sees each request when a machine sends it.
    var onRequest: (Machine, BucketRequest) -> Void = { _, _ in }

    init(_ simulator: Simulator) { self.simulator = simulator }

    /// The bucket as the present process of `machine` reaches it.
    func link(from machine: Machine) -> any Bucket { Link(store: self, machine: machine, lifetime: machine.lifetime) }

    private struct Link: Bucket, @unchecked Sendable {
        let store: VirtualBucket
        let machine: Machine
        let lifetime: ProcessLifetime

        func send(
            _ request: BucketRequest, completion: @escaping @Sendable (Result<BucketResponse, BucketError>) -> Void
        ) {
            store.receive(request, from: machine, lifetime: lifetime, completion: completion)
        }
    }

    private func receive(
        _ request: BucketRequest, from machine: Machine, lifetime: ProcessLifetime,
        completion: @escaping (Result<BucketResponse, BucketError>) -> Void
    ) {
        func respond(_ result: Result<BucketResponse, BucketError>) {
            simulator.after(simulator.delay(upTo: 20_000)) { if lifetime.isAlive { completion(result) } }
        }
        var bytes: [UInt8] = []
        if case .put(_, let body, _) = request { bytes = body.array }
        if case .upload(_, let upload) = request {
            bytes = (try? upload.file.read(at: upload.range.lowerBound, count: upload.range.count).array) ?? []
            guard bytes.count == upload.range.count, upload.isUnchanged() else {
                return respond(.failure(BucketError(.localFailure)))
            }
        }
        onRequest(machine, request)
        if let kind = outage ?? (request.operation == .write ? writeError : nil) {
            return respond(.failure(BucketError(kind)))
        }
        let faultKind = simulator.chance(faultRate) ? simulator.number(in: 1...5) : 0
        let late = { [self] in
            if request.operation != .read {
                simulator.after(simulator.delay(upTo: 15_000_000)) { _ = self.perform(request, bytes: bytes) }
            }
        }
        simulator.after(simulator.delay(upTo: 20_000)) { [self] in
            guard lifetime.isAlive || request.operation != .read else { return }
            switch faultKind {
            case 0: return respond(perform(request, bytes: bytes))
            case 1:
                late()
                return respond(perform(request, bytes: bytes))
            case 2: _ = perform(request, bytes: bytes)
            case 3: late()
            default: break
            }
            respond(
                .failure(BucketError(faultKind == 5 ? .busy : simulator.chance(50) ? .unreachable : .serverFailure)))
        }
    }

    private func tag(_ name: String) -> String? { objects[name].map { "\(ByteSlice($0.bytes).crc32c())" } }

    private func perform(_ request: BucketRequest, bytes: [UInt8]) -> Result<BucketResponse, BucketError> {
        var response = BucketResponse()
        switch request {
        case .put(let name, _, .absent) where objects[name] != nil: return .failure(BucketError(.conditionFailed))
        case .put(let name, _, .unchanged(let known)) where tag(name) != known:
            return .failure(BucketError(.conditionFailed))
        case .put(let name, _, _), .upload(let name, _):
            simulator.addTrace("bucket has \(name)")
            written.insert(name)
            objects[name] = (bytes, objects[name]?.since ?? simulator.now)
        case .delete(let name):
            simulator.addTrace("bucket deletes \(name)")
            objects[name] = nil
        case .get(let name):
            guard let object = objects[name] else { return .failure(BucketError(.notFound)) }
            response.body = ByteSlice(object.bytes)
            response.etag = tag(name) ?? ""
        case .download(let name, let range, let file):
            guard let object = objects[name], range.upperBound <= object.bytes.count else {
                return .failure(BucketError(.notFound))
            }
            guard (try? file.write([ByteSlice(object.bytes[range])], at: 0)) != nil else {
                return .failure(BucketError(.localFailure))
            }
        case .list(let prefix, let after, _):
            let age = simulator.chance(faultRate) ? simulator.delay(upTo: 1_000_000) : 0
            let names = objects.filter {
                $0.key.hasPrefix(prefix) && $0.key > after && $0.value.since <= simulator.now - age
            }.keys
                .sorted()
            response.listed = names.prefix(VirtualBucket.pageSize).map { ($0, objects[$0]?.bytes.count ?? 0) }
            response.hasMore = names.count > VirtualBucket.pageSize
        }
        return .success(response)
    }
}

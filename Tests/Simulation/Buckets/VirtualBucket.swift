// An object store in a simulated world. Its requests are lost, done without a response, done late or twice, and its lists are a moment old.

import Basics
import Bytes
import Environment

/// Proof of `@unchecked Sendable`: as for `World`.
final class VirtualBucket: @unchecked Sendable {
    private static let pageSize = 7

    private let world: World
    private(set) var objects: [String: (bytes: [UInt8], since: Int64)] = [:]
    /// The names of all objects that there have been.
    private(set) var written: Set<String> = []
    /// The share of requests that go wrong, in percent.
    var faultRate = 0
    /// What all requests get, and what writes get.
    var outage: BucketError.Kind?
    var refusal: BucketError.Kind?
    /// Sees each request when a machine sends it.
    var onRequest: (Machine, BucketRequest) -> Void = { _, _ in }

    init(_ world: World) { self.world = world }

    /// The bucket as the present process of `machine` reaches it.
    func link(from machine: Machine) -> any Bucket { Link(store: self, machine: machine, life: machine.life) }

    private struct Link: Bucket, @unchecked Sendable {
        let store: VirtualBucket
        let machine: Machine
        let life: ProcessLifetime

        func send(_ request: BucketRequest, completion: @escaping @Sendable (Result<BucketResponse, BucketError>) -> Void) {
            store.receive(request, from: machine, life, completion)
        }
    }

    private func receive(
        _ request: BucketRequest, from machine: Machine, _ life: ProcessLifetime,
        _ completion: @escaping (Result<BucketResponse, BucketError>) -> Void
    ) {
        func answer(_ result: Result<BucketResponse, BucketError>) {
            world.after(world.delay(upTo: 20_000)) { if life.isAlive { completion(result) } }
        }
        var bytes: [UInt8] = []
        if case .put(_, let body, _) = request { bytes = body.array }
        if case .upload(_, let upload) = request {
            bytes = (try? upload.file.read(at: upload.range.lowerBound, count: upload.range.count).array) ?? []
            guard bytes.count == upload.range.count, upload.isUnchanged() else {
                return answer(.failure(BucketError(.localFailure)))
            }
        }
        onRequest(machine, request)
        if let kind = outage ?? (request.operation == .write ? refusal : nil) { return answer(.failure(BucketError(kind))) }
        let fate = world.chance(faultRate) ? world.number(in: 1...5) : 0
        let late = { [self] in
            if request.operation != .read { world.after(world.delay(upTo: 15_000_000)) { _ = self.perform(request, bytes) } }
        }
        world.after(world.delay(upTo: 20_000)) { [self] in
            guard life.isAlive || request.operation != .read else { return }
            switch fate {
            case 0: return answer(perform(request, bytes))
            case 1:
                late()
                return answer(perform(request, bytes))
            case 2: _ = perform(request, bytes)
            case 3: late()
            default: break
            }
            answer(.failure(BucketError(fate == 5 ? .busy : world.chance(50) ? .unreachable : .serverFailure)))
        }
    }

    private func tag(_ name: String) -> String? { objects[name].map { "\(ByteSlice($0.bytes).crc32c())" } }

    private func perform(_ request: BucketRequest, _ bytes: [UInt8]) -> Result<BucketResponse, BucketError> {
        var response = BucketResponse()
        switch request {
        case .put(let name, _, .absent) where objects[name] != nil: return .failure(BucketError(.conditionFailed))
        case .put(let name, _, .unchanged(let known)) where tag(name) != known: return .failure(BucketError(.conditionFailed))
        case .put(let name, _, _), .upload(let name, _):
            world.addTrace("bucket has \(name)")
            written.insert(name)
            objects[name] = (bytes, objects[name]?.since ?? world.now)
        case .delete(let name):
            world.addTrace("bucket deletes \(name)")
            objects[name] = nil
        case .get(let name):
            guard let object = objects[name] else { return .failure(BucketError(.notFound)) }
            (response.body, response.tag) = (ByteSlice(object.bytes), tag(name) ?? "")
        case .download(let name, let range, let file):
            guard let object = objects[name], range.upperBound <= object.bytes.count else {
                return .failure(BucketError(.notFound))
            }
            guard (try? file.write([ByteSlice(object.bytes[range])], at: 0)) != nil else {
                return .failure(BucketError(.localFailure))
            }
        case .list(let prefix, let after, _):
            let age = world.chance(faultRate) ? world.delay(upTo: 1_000_000) : 0
            let names = objects.filter { $0.key.hasPrefix(prefix) && $0.key > after && $0.value.since <= world.now - age }.keys
                .sorted()
            response.listed = names.prefix(VirtualBucket.pageSize).map { ($0, objects[$0]?.bytes.count ?? 0) }
            response.hasMore = names.count > VirtualBucket.pageSize
        }
        return .success(response)
    }
}

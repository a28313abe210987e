// Administration of topics, configurations, offsets, groups and nodes. Each operation sends its request to the broker that can
// handle it, and repeats it until its deadline.
//
// Results are in the order of the parameters. If the broker rejects one item, only that item has an error. The whole operation
// fails when there is no response. Topics are in `Admin+Topics`, configurations in `Admin+Configs`, offsets in `Admin+Offsets`.

package import Basics
import Channel
import Environment
import WireProtocol

/// The administrative operations of a client, which end at the same deadline.
package struct Admin {
    package let client: ClusterClient
    package let deadline: Instant

    package init(_ client: ClusterClient, deadline: Instant) { (self.client, self.deadline) = (client, deadline) }

    package init(_ client: ClusterClient, timeout: Duration) { self.init(client, deadline: client.loop.now + timeout) }

    /// The result for one named item.
    package struct Outcome: Hashable, Sendable {
        package var name: String
        package var error: ClientError?
    }

    /// The `timeoutMs` of a request.
    var remainingMilliseconds: Int32 {
        Int32(clamping: max(1, (deadline - client.loop.now).wholeMilliseconds))
    }

    /// Returns the first error if all `codes` are retriable errors, so that the whole request can be repeated. `final` is an
    /// error that no retry solves here.
    static func retriable(_ codes: [ErrorCode], but final: ErrorCode = .none) -> ErrorCode? {
        codes.allSatisfy { $0.isRetriable && $0 != final } ? codes.first : nil
    }

    /// Sends a request, and repeats it until the deadline while `code` returns a retriable error. If the throttle time of a quota
    /// ends after the deadline, `completion` gets the response with the error.
    func retrying<Request: RequestMessage>(
        _ request: Request, to destination: @escaping (ClusterClient) -> Destination,
        code codeOf: @escaping (Request.Response) -> ErrorCode?,
        completion: @escaping (Result<Request.Response, ClientError>) -> Void
    ) {
        let client = client
        client.request(request, to: destination(client), deadline: deadline) { result in
            guard case .success(let response) = result, codeOf(response)?.isRetriable ?? false else { return completion(result) }
            let next = client.loop.now + max(.milliseconds(100), .milliseconds(Int64(response.throttleTimeMs)))
            guard next + .milliseconds(100) < deadline else { return completion(result) }
            _ = client.loop.schedule(at: next) {
                client.refreshMetadata(topics: [], deadline: deadline) { _ in
                    retrying(request, to: destination, code: codeOf, completion: completion)
                }
            }
        }
    }

    /// Makes an operation again, with new metadata of `topics`, while it fails since a partition has another leader.
    func followingLeaders<Value>(
        of topics: [String], completion: @escaping (Result<Value, ClientError>) -> Void,
        _ operation: @escaping (@escaping (Result<Value, ClientError>) -> Void) -> Void
    ) {
        let client = client
        operation { result in
            guard case .failure(.refused(.notLeaderOrFollower, _)) = result, client.loop.now + .milliseconds(200) < deadline else {
                return completion(result)
            }
            _ = client.loop.schedule(at: client.loop.now + .milliseconds(100)) {
                client.refreshMetadata(topics: topics, deadline: deadline) { _ in
                    followingLeaders(of: topics, completion: completion, operation)
                }
            }
        }
    }

    /// Sends a request to all brokers, and returns their responses. Fails with the first error of a broker.
    func onAllBrokers<Request: RequestMessage>(
        _ request: Request, code: KeyPath<Request.Response, ErrorCode>,
        completion: @escaping (Result<[(NodeId, Request.Response)], ClientError>) -> Void
    ) {
        client.refreshMetadata(topics: [], deadline: deadline) { result in
            guard case .success(let metadata) = result else { return completion(result.map { _ in [] }) }
            var missing = metadata.brokers.count
            var found: [(NodeId, Request.Response)] = []
            var failure: ClientError?
            if missing == 0 { return completion(.success([])) }
            for broker in metadata.brokers {
                retrying(request, to: { _ in .node(broker.id) }, code: { $0[keyPath: code] }) { result in
                    switch result {
                    case .failure(let error): failure = failure ?? error
                    case .success(let response) where response[keyPath: code].isError:
                        failure = failure ?? .refused(response[keyPath: code], "broker \(broker.id)", nil)
                    case .success(let response): found.append((broker.id, response))
                    }
                    missing -= 1
                    guard missing == 0 else { return }
                    completion(failure.map { .failure($0) } ?? .success(found))
                }
            }
        }
    }

    /// Returns the error of a response code, or nil if the code is no error.
    static func error(_ code: ErrorCode, _ what: String, _ message: String?) -> ClientError? {
        code.isError ? .refused(code, what, message) : nil
    }

    /// Returns the result of an operation whose response has only an error code.
    static func outcome(_ code: ErrorCode, _ what: String, _ message: String?) -> Result<Void, ClientError> {
        error(code, what, message).map { .failure($0) } ?? .success(())
    }
}

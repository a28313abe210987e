// Administration of topics, configurations, offsets, groups and nodes. Each operation sends its request to the broker that can
// handle it, and repeats it until its deadline.
//
// Results are in the order of the parameters. If the broker rejects one item, only that item has an error. The whole operation
// fails when there is no response. Topics are in `Admin+Topics`, configurations in `Admin+Configs`, offsets in `Admin+Offsets`.

package import Basics
import Environment
package import WireProtocol

/// The administrative operations of a client, which end at the same deadline.
package struct Admin {
    package let client: ClusterClient
    package let deadline: Instant

    package init(_ client: ClusterClient, deadline: Instant) { (self.client, self.deadline) = (client, deadline) }

    package init(_ client: ClusterClient, timeout: Duration) { self.init(client, deadline: client.loop.now + timeout) }

    /// The result for one topic.
    package struct Outcome: Hashable, Sendable {
        package var name: String
        package var error: ClientError?

        package init(topic: String, _ code: ErrorCode, _ message: String?) {
            (name, error) = (topic, Admin.error(code, "topic '\(topic)'", message))
        }
    }

    /// The `timeoutMs` of a request.
    package var remainingMilliseconds: Int32 {
        Int32(clamping: max(1, (deadline - client.loop.now).wholeMilliseconds))
    }

    /// Returns the first error if all `codes` are retriable errors, so that the whole request can be repeated. `final` is an
    /// error that no retry solves here.
    static func retriable(_ codes: [ErrorCode], but final: ErrorCode = .none) -> ErrorCode? {
        codes.allSatisfy { $0.isRetriable && $0 != final } ? codes.first : nil
    }

    /// Sends a request, and passes what `read` makes of the response to `completion`. The request is repeated until the deadline while
    /// `code` returns a retriable error. If the throttle time of a quota ends after the deadline, `read` gets the response with the error.
    package func send<Request: RequestMessage, Value>(
        _ request: Request, to destination: Destination, retrying code: @escaping (Request.Response) -> ErrorCode? = { _ in nil },
        completion: @escaping ResultHandler<Value>, read: @escaping (Request.Response) throws(ClientError) -> Value
    ) {
        client.request(request, to: destination, deadline: deadline) { result in
            guard case .success(let response) = result, code(response)?.isRetriable ?? false else {
                return completion(result.reading(read))
            }
            let next = client.loop.now + max(.milliseconds(100), .milliseconds(Int64(response.throttleTimeMs)))
            guard next + .milliseconds(100) < deadline else { return completion(result.reading(read)) }
            _ = client.loop.schedule(at: next) {
                client.refreshMetadata(topics: [], deadline: deadline) { _ in
                    send(request, to: destination, retrying: code, completion: completion, read: read)
                }
            }
        }
    }

    /// Sends a request to a coordinator, and passes what `read` makes of the response to `completion`. `code` returns the error of the
    /// whole response, which says whether the coordinator has moved.
    package func send<Request: RequestMessage, Value>(
        _ request: Request, over coordinator: CoordinatorClient, code: @escaping (Request.Response) -> ErrorCode?,
        completion: @escaping ResultHandler<Value>, read: @escaping (Request.Response) throws(ClientError) -> Value
    ) {
        coordinator.send(request, deadline: deadline, code: { code($0) ?? .none }) { completion($0.reading(read)) }
    }

    /// Calls `body` with new metadata of the brokers and `topics`. If there are none, `completion` gets the error.
    package func withMetadata<Value>(
        of topics: [String] = [], orFail completion: @escaping ResultHandler<Value>, _ body: @escaping (ClusterMetadata) -> Void
    ) {
        client.refreshMetadata(topics: topics, deadline: deadline) { result in
            switch result {
            case .success(let metadata): body(metadata)
            case .failure(let error): completion(.failure(error))
            }
        }
    }

    /// Makes an operation again, with new metadata of `topics`, while it fails since a partition has another leader.
    package func followingLeaders<Value>(
        of topics: [String], completion: @escaping ResultHandler<Value>,
        _ operation: @escaping (@escaping ResultHandler<Value>) -> Void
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

    /// Sends a request to all brokers, and joins what `read` finds in their responses. Fails with the first error of a broker.
    package func onAllBrokers<Request: RequestMessage, Item>(
        _ request: Request, code: KeyPath<Request.Response, ErrorCode>, completion: @escaping ResultHandler<[Item]>,
        read: @escaping (Request.Response, NodeId) -> [Item]
    ) {
        withMetadata(orFail: completion) { metadata in
            gatherAll(metadata.brokers.map(\.id), completion: completion) { node, done in
                send(request, to: .node(node), retrying: { $0[keyPath: code] }, completion: done) { response throws(ClientError) in
                    try response[keyPath: code].check("broker \(node)")
                    return read(response, node)
                }
            }
        }
    }

    /// Returns the error of a response code, or nil if the code is no error.
    package static func error(_ code: ErrorCode, _ what: String, _ message: String?) -> ClientError? {
        code.isError ? .refused(code, what, message) : nil
    }
}

extension Result where Failure == ClientError {
    /// Returns what `read` makes of the value, or the error that it throws.
    package func reading<Value>(_ read: (Success) throws(ClientError) -> Value) -> Result<Value, ClientError> {
        Result<Value, ClientError> { () throws(ClientError) in try read(get()) }
    }
}

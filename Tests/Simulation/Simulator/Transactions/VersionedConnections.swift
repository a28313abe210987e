// Sends requests to brokers and coordinators at a chosen version. Martlet's own client always uses the highest.

import Basics
import ClientCore
import Environment
import KafkaProtocol

/// The connections of one process. Owner: its loop.
final class VersionedConnections {
    /// Time after which a connection without a response is given up.
    private static let requestTimeout: Duration = .seconds(4)

    private struct Coordinator: Hashable {
        var kind: CoordinatorClient.Kind
        var key: String
    }

    private let client: ClusterClient
    private let virtualLoop: VirtualLoop
    private let internet: VirtualInternet
    private var peers: [SocketAddress: Peer] = [:]
    private var coordinators: [Coordinator: SocketAddress] = [:]

    init(_ client: ClusterClient, on loop: VirtualLoop, internet: VirtualInternet) {
        self.client = client
        virtualLoop = loop
        self.internet = internet
    }

    private var loop: any EventLoop { virtualLoop }

    /// `completion` gets nil if the connection broke, or nothing came over it for long.
    func call<Request: RequestMessage>(
        _ request: Request, version: Int16, at address: SocketAddress, completion: @escaping (Request.Response?) -> Void
    ) {
        let peer = peers[address] ?? Peer(virtualLoop, internet: internet, to: address)
        peers[address] = peer
        let send = { [self] in
            let timer = loop.schedule(at: loop.now + VersionedConnections.requestTimeout) { peer.close() }
            peer.call(request, version: version) { [self] response in
                loop.cancel(timer)
                if response == nil { forget(peer, at: address) }
                completion(response)
            }
        }
        peer.whenConnected { [self] isConnected in
            if isConnected { return send() }
            forget(peer, at: address)
            completion(nil)
        }
    }

    /// Sends a request over a connection of its own. Nobody waits for the response.
    func send<Request: RequestMessage>(_ request: Request, version: Int16, at address: SocketAddress) {
        let peer = Peer(virtualLoop, internet: internet, to: address)
        peer.whenConnected { isConnected in
            if isConnected { peer.call(request, version: version) { _ in peer.close() } }
        }
    }

    /// Delays all that `machine` sends or is sent for a moment, each by its own time of up to `microseconds`.
    func slow(_ machine: String, by microseconds: Int) { internet.slow(machine, by: microseconds, for: 50_000_000) }

    /// Briefly delays the transaction coordinator's responses to `machine`, but not its markers.
    func slowResponses(ofCoordinatorOf transactionalId: String, to machine: String, by microseconds: Int) {
        guard let coordinator = coordinators[Coordinator(kind: .transactions, key: transactionalId)] else { return }
        internet.slowResponses(from: coordinator.host, to: machine, by: microseconds, for: 50_000_000)
    }

    private func forget(_ peer: Peer, at address: SocketAddress) { if peers[address] === peer { peers[address] = nil } }

    /// Sends a request to the coordinator of `key`, retrying while it is unavailable or busy.
    func sendRequest<Request: RequestMessage>(
        _ request: Request, version: Int16, kind: CoordinatorClient.Kind, key: String, deadline: Instant,
        code: @escaping (Request.Response) -> ErrorCode,
        completion: @escaping (Result<Request.Response, ClientError>) -> Void
    ) {
        guard loop.now < deadline else { return completion(.failure(.timedOut("\(Request.apiKey)", last: nil))) }
        let coordinator = Coordinator(kind: kind, key: key)
        let retry = { [self] in
            _ = loop.schedule(at: loop.now + .milliseconds(30)) { [self] in
                sendRequest(
                    request, version: version, kind: kind, key: key, deadline: deadline, code: code,
                    completion: completion)
            }
        }
        guard let address = coordinators[coordinator] else {
            return find(coordinator, deadline: deadline, completion: retry)
        }
        call(request, version: version, at: address) { [self] response in
            switch response.map(code) {
            case nil, .notCoordinator, .coordinatorNotAvailable:
                coordinators[coordinator] = nil
                retry()
            case .coordinatorLoadInProgress, .concurrentTransactions: retry()
            case .some(.none): if let response { completion(.success(response)) }
            case let code?: completion(.failure(.refused(code, "\(Request.apiKey) of \(key)")))
            }
        }
    }

    private func find(_ coordinator: Coordinator, deadline: Instant, completion: @escaping () -> Void) {
        let request = FindCoordinatorRequest {
            $0.key = coordinator.key
            $0.keyType = coordinator.kind.rawValue
            $0.coordinatorKeys = [coordinator.key]
        }
        client.request(request, to: .any, deadline: deadline) { [self] result in
            if case .success(let response) = result, let found = response.coordinators.first, !found.errorCode.isError {
                coordinators[coordinator] = SocketAddress(host: found.host, port: UInt16(clamping: found.port))
            }
            completion()
        }
    }
}

// Fake brokers with scripted responses on a simulated network.

import Basics
import Bytes
import Environment
import KafkaProtocol

/// The reaction of a fake broker to a request.
enum Reaction<Response> {
    case respond(Response)
    /// Sends exactly these bytes, including length and correlation id.
    case raw([UInt8])
    case silence
    /// Neither this request nor a later one gets a response.
    case park
    case hangUp
    /// Closes the connection with an error, such as an authentication failure.
    case fail(NetworkError)
}

/// A fake broker. Tests run on one thread, so it needs no locks.
final class FakeBroker {
    struct ReceivedRequest: Equatable {
        var key: ApiKey
        var version: Int16
        var correlationId: Int32
    }

    private typealias Handler = (inout ByteReader, RequestHeader, FakeConnection) -> Void

    /// All requests in order.
    private(set) var requests: [ReceivedRequest] = []
    /// The number of connections since the start.
    fileprivate(set) var connectionCount = 0
    var isDown = false
    /// The speed at which each connection receives requests. Nil is unlimited.
    var bytesPerSecond: Int?
    /// How long the broker takes to handle the requests of an API.
    var delays: [ApiKey: Duration] = [:]
    private var handlers: [ApiKey: Handler] = [:]
    private var announced: [ApiKey: ClosedRange<Int16>] = [:]

    init() {
        on(ApiVersionsRequest.self, 0...4) { [unowned self] _, _ in .respond(self.versions) }
    }

    /// The announced API versions.
    var versions: ApiVersionsResponse {
        ApiVersionsResponse {
            $0.apiKeys = announced.sorted { $0.key.rawValue < $1.key.rawValue }.map { key, range in
                ApiVersionsResponse.ApiVersion {
                    $0.apiKey = key.rawValue
                    $0.minVersion = range.lowerBound
                    $0.maxVersion = range.upperBound
                }
            }
        }
    }

    /// Announces an API and handles its requests by `react`.
    func on<Request: RequestMessage>(
        _ type: Request.Type, _ versions: ClosedRange<Int16>? = nil,
        _ react: @escaping (Request, RequestHeader) -> Reaction<Request.Response>
    ) {
        announced[Request.apiKey] = versions ?? Request.versions
        handlers[Request.apiKey] = { reader, header, connection in
            let version = header.requestApiVersion
            guard let request = try? Request(checking: &reader, version: version) else { return connection.hangUp() }
            switch react(request, header) {
            case .respond(let response):
                connection.reply(response.frame(version: version, correlationId: header.correlationId))
            case .raw(let bytes): connection.reply([.bytes(ByteSlice(bytes))])
            case .silence: break
            case .park: connection.isParked = true
            case .hangUp: connection.hangUp()
            case .fail(let error): connection.hangUp(.failed(error))
            }
        }
    }

    func count(_ key: ApiKey) -> Int { requests.filter { $0.key == key }.count }

    fileprivate func handle(_ frame: ByteSlice, _ connection: FakeConnection) {
        var reader = ByteReader(frame)
        guard let header = try? RequestHeader(from: &reader), let key = header.apiKey else {
            return connection.hangUp()
        }
        requests.append(
            ReceivedRequest(key: key, version: header.requestApiVersion, correlationId: header.correlationId))
        guard let handler = handlers[key] else { return connection.hangUp() }
        let loop = connection.loop
        connection.busyUntil = max(connection.busyUntil, loop.now + (delays[key] ?? .zero))
        guard connection.busyUntil > loop.now else { return handler(&reader, header, connection) }
        _ = loop.schedule(at: connection.busyUntil) { handler(&reader, header, connection) }
    }
}

/// The client's end of a connection to a fake broker.
final class FakeConnection: Transport {
    let loop: any EventLoop
    let remoteAddress: SocketAddress
    var localAddress: SocketAddress { SocketAddress(host: "client", port: 1) }
    var unsentBytes: Int { 0 }
    /// The number of bytes that arrive at once.
    var chunkSize = Int.max
    private let broker: FakeBroker
    private var handler: (any TransportHandler)?
    private var assembler: FrameAssembler
    private var isOpen = true
    private var lastArrival = Instant(nanoseconds: .min)
    fileprivate var isParked = false
    /// When the last delayed request is handled. Later requests wait for it.
    fileprivate var busyUntil = Instant(nanoseconds: .min)

    init(_ loop: any EventLoop, _ address: SocketAddress, _ broker: FakeBroker, chunkSize: Int) {
        self.loop = loop
        self.broker = broker
        self.chunkSize = chunkSize
        remoteAddress = address
        assembler = FrameAssembler(maxLength: 1 << 30, buffers: loop.buffers)
    }

    func start(_ handler: any TransportHandler) { self.handler = handler }

    func send(_ pieces: [Outgoing]) {
        guard isOpen else { return }
        let bytes = FakeConnection.joined(pieces)
        let arrive = { [self] in
            guard isOpen else { return }
            try? assembler.receive(bytes, isInTarget: false) { frame in broker.handle(frame, self) }
        }
        guard let speed = broker.bytesPerSecond else { return loop.runNext(arrive) }
        lastArrival = max(lastArrival, loop.now) + .seconds(bytes.count) / speed
        _ = loop.schedule(at: lastArrival, action: arrive)
    }

    static func joined(_ pieces: [Outgoing]) -> ByteSlice {
        ByteSlice(
            pieces.flatMap { piece -> [UInt8] in
                if case .bytes(let slice) = piece { return slice.array }
                preconditionFailure("a client sends no files")
            })
    }

    func reply(_ pieces: [Outgoing]) {
        guard !isParked else { return }
        var rest = FakeConnection.joined(pieces)
        while !rest.isEmpty {
            let piece = rest.prefix(chunkSize)
            rest = rest.dropFirst(piece.count)
            loop.runNext { [self] in if isOpen { handler?.received(piece, isInTarget: false) } }
        }
    }

    func hangUp(_ reason: CloseReason = .endOfStream) {
        loop.runNext { [self] in
            guard isOpen else { return }
            isOpen = false
            handler?.closed(reason)
        }
    }

    func setReading(_ isReading: Bool) {}
    func setDeferred(_ isDeferred: Bool) {}
    func closeAfterSending() { close() }
    func close() { isOpen = false }
}

/// Fake brokers by port.
///
/// Proof of `@unchecked Sendable`: a test uses its network only on its own thread.
final class FakeNetwork: Network, @unchecked Sendable {
    var brokers: [UInt16: FakeBroker] = [:]
    /// The number of bytes that arrive at once on new connections.
    var chunkSize = Int.max
    private(set) var connections: [FakeConnection] = []
    /// Whether a firewall drops all packets.
    var isSilent = false

    func listen(
        _ address: SocketAddress, accept: @escaping @Sendable (any Transport) -> Void
    ) throws(NetworkError) -> any ListeningSocket {
        throw NetworkError(.notPermitted, operation: "listen")
    }

    func connect(
        _ address: SocketAddress, on loop: any EventLoop,
        completion: @escaping (Result<any Transport, NetworkError>) -> Void
    ) {
        guard !isSilent else { return }
        loop.runNext { [self] in
            guard let broker = brokers[address.port], !broker.isDown else {
                return completion(.failure(NetworkError(.refused, operation: "connect")))
            }
            broker.connectionCount += 1
            let connection = FakeConnection(loop, address, broker, chunkSize: chunkSize)
            connections.append(connection)
            completion(.success(connection))
        }
    }
}

/// An event loop and a network with their environment.
struct FakeEnvironment {
    let loop = ManualLoop()
    let network = FakeNetwork()

    var environment: Environment {
        Environment(
            clock: FixedClock(), random: FixedRandom(), loops: [loop], fileSystem: NoFiles(), network: network,
            pool: NoPool())
    }

    func address(_ port: UInt16) -> SocketAddress { SocketAddress(host: "broker", port: port) }
}

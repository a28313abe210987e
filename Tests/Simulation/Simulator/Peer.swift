// A minimal simulated Kafka client with one loop and one connection at a time. The caller chooses request versions.

import Basics
import Bytes
import Environment
import KafkaProtocol

/// Matches responses to requests in order. A broken connection fails all pending requests.
final class Peer: TransportHandler {
    private let network: VirtualNetwork
    private let address: SocketAddress
    let loop: VirtualLoop
    private var transport: (any Transport)?
    private var assembler: FrameAssembler
    private var waiting: [(correlation: Int32, take: (ByteSlice?) -> Void)] = []
    private var nextCorrelation: Int32 = 1
    private var waitingForConnection: [(Bool) -> Void] = []

    convenience init(
        _ name: String, simulator: Simulator, internet: VirtualInternet, to address: SocketAddress = Machine.address
    ) {
        self.init(
            VirtualLoop(index: 0, simulator: simulator, lifetime: ProcessLifetime(name)), internet: internet,
            to: address)
    }

    /// A connection of a process that has others, too.
    init(_ loop: VirtualLoop, internet: VirtualInternet, to address: SocketAddress) {
        self.loop = loop
        self.address = address
        network = VirtualNetwork(internet: internet, loops: [loop], lifetime: loop.lifetime)
        assembler = FrameAssembler(maxLength: 64 << 20, buffers: loop.buffers)
    }

    var isConnected: Bool { transport != nil }

    /// Calls back inside the loop: connected, or not.
    func connect(_ completion: @escaping (Bool) -> Void) {
        network.connect(address, on: loop) { result in
            guard case .success(let transport) = result else { return completion(false) }
            self.transport = transport
            self.assembler = FrameAssembler(maxLength: 64 << 20, buffers: self.loop.buffers)
            transport.start(self)
            completion(true)
        }
    }

    /// Connects if necessary. Completions run in call order.
    func whenConnected(_ completion: @escaping (Bool) -> Void) {
        guard transport == nil else { return completion(true) }
        waitingForConnection.append(completion)
        guard waitingForConnection.count == 1 else { return }
        connect { [self] isConnected in
            let waiting = waitingForConnection
            waitingForConnection = []
            for entry in waiting { entry(isConnected) }
        }
    }

    /// Closes the connection. Pending requests complete with nil.
    func close() { transport?.close() }

    /// Sends `request`. `completion` gets the response, or nil if the connection breaks first.
    func call<Request: RequestMessage>(
        _ request: Request, version: Int16, completion: @escaping (Request.Response?) -> Void
    ) {
        guard let transport else { return completion(nil) }
        let correlation = nextCorrelation
        nextCorrelation += 1
        waiting.append(
            (
                correlation,
                { frame in
                    guard let frame else { return completion(nil) }
                    var reader = ByteReader(frame)
                    let headerVersion = Request.apiKey.responseHeaderVersion(version)
                    guard let header = try? ResponseHeader(from: &reader, version: headerVersion),
                        header.correlationId == correlation,
                        let response = try? Request.Response(checking: &reader, version: version)
                    else { preconditionFailure("an answer that does not decode: \(Request.self) \(frame.array)") }
                    completion(response)
                }
            ))
        transport.send(request.frame(version: version, correlationId: correlation, clientId: "peer"))
    }

    func receiveTarget() -> ReceiveTarget? { assembler.receiveTarget() }

    func received(_ bytes: ByteSlice, isInTarget: Bool) {
        do {
            try assembler.receive(bytes, isInTarget: isInTarget) { frame in
                guard !waiting.isEmpty else { preconditionFailure("an answer that nobody waits for") }
                waiting.removeFirst().take(frame)
            }
        } catch {
            preconditionFailure("an answer of impossible length")
        }
    }

    func sent() {}

    func closed(_ reason: CloseReason) {
        transport = nil
        let failed = waiting
        waiting = []
        for entry in failed { entry.take(nil) }
    }
}

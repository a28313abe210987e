// One socket of a `RocketMqClient`: framing, timeouts, and matching responses to requests.

import Basics
import Bytes
import Environment
import Remoting

final class RemotingLink: TransportHandler {
    /// Receives nil after a timeout or a disconnection.
    typealias Completion = (RemotingFrame?) -> Void

    static let port: UInt16 = 9876

    private let loop: VirtualLoop
    private let onRequest: (RemotingFrame) -> Void
    private var transport: (any Transport)?
    /// The frames that wait for the connection.
    private var unsent: [Outgoing] = []
    private var unread = ByteSlice.empty
    private var lastOpaque: Int32 = 0
    private var completions: [Int32: Completion] = [:]
    private(set) var hasEnded = false

    init(
        to host: String, in internet: VirtualInternet, on loop: VirtualLoop, onConnect: @escaping () -> Void,
        onRequest: @escaping (RemotingFrame) -> Void
    ) {
        self.loop = loop
        self.onRequest = onRequest
        let network = VirtualNetwork(internet: internet, loops: [loop], lifetime: loop.lifetime)
        network.connect(SocketAddress(host: host, port: RemotingLink.port), on: loop) { [self] result in
            guard case .success(let made) = result else { return end() }
            transport = made
            made.start(self)
            guard !hasEnded else { return end() }
            made.send(exchange(&unsent, with: []))
            onConnect()
        }
    }

    func send(_ frame: RemotingFrame) {
        var frame = frame
        frame.encoding = .binary
        if let transport { transport.send(frame.encoded) } else { unsent += frame.encoded }
    }

    /// Like the Java client, closes the socket after `timeout` nanoseconds. The broker may still handle the request.
    func call(_ request: RemotingFrame, timeout: Int64, completion: @escaping Completion) {
        var request = request
        lastOpaque += 1
        request.opaque = lastOpaque
        completions[lastOpaque] = completion
        send(request)
        loop.enter(after: timeout) { [self, opaque = lastOpaque] in if completions[opaque] != nil { end() } }
    }

    private func end() {
        hasEnded = true
        transport.take()?.closeAfterSending()
        for (_, completion) in exchange(&completions, with: [:]).sorted(by: { $0.key < $1.key }) { completion(nil) }
    }

    func receiveTarget() -> ReceiveTarget? { nil }
    func sent() {}
    func closed(_ reason: CloseReason) { end() }

    func received(_ bytes: ByteSlice, isInTarget: Bool) {
        unread = ByteSlice(unread.array + bytes.array)
        while !hasEnded, unread.count >= 4 {
            let end = 4 + Int(unread.load(Int32.self, at: 0))
            guard end <= unread.count else { return }
            guard let frame = try? RemotingFrame(decoding: unread[4..<end]) else {
                preconditionFailure("the broker has sent an invalid frame")
            }
            unread = unread.dropFirst(end)
            if frame.kind == .response {
                completions.removeValue(forKey: frame.opaque)?(frame)
            } else {
                onRequest(frame)
            }
        }
    }
}

extension RemotingFrame {
    var isSuccess: Bool { code == ResponseCode.success.rawValue }

    var messages: [DeliveredMessage] {
        guard let messages = try? DeliveredMessage.decode(body) else {
            preconditionFailure("the broker has sent invalid messages")
        }
        return messages
    }
}

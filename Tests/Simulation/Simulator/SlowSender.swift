// Clients that send a request slowly, or only in part.

import Basics
import Bytes
import Environment

package enum SlowSender {
    /// Seconds after which the node closes the connection of a client that sends `first` bytes of a request of `count`
    /// bytes, and `more` in each second after that; nil if it does not within ten minutes.
    package static func secondsUntilClosed(of count: Int, first: Int, more: Int = 0) -> Int? {
        let simulator = Simulator(seed: 1)
        let internet = VirtualInternet(simulator)
        let machine = Machine(simulator, internet: internet)
        machine.start()
        guard simulator.run(seconds: 10, until: { machine.isServing }) else { return nil }
        let sender = Sender(simulator, internet: internet)
        let length = Int32(clamping: count)
        let head = ByteSlice([24, 16, 8, 0].map { UInt8(truncatingIfNeeded: length >> $0) })
        sender.connect { sender.send([.bytes(head), .bytes(ByteSlice([UInt8](repeating: 0, count: first)))]) }
        let begin = simulator.now
        for second in 1..<600 where !simulator.run(seconds: 1, until: { sender.isClosed }) {
            let left = count - first - (second - 1) * more
            if more > 0, left > 0 { sender.send([.bytes(ByteSlice([UInt8](repeating: 0, count: min(more, left))))]) }
        }
        return sender.isClosed ? Int((simulator.now - begin) / 1_000_000_000) : nil
    }

    private final class Sender: TransportHandler {
        private let loop: VirtualLoop
        private let network: VirtualNetwork
        private var transport: (any Transport)?
        private(set) var isClosed = false

        init(_ simulator: Simulator, internet: VirtualInternet) {
            let secondsUntilClosed = ProcessLifetime("sender")
            loop = VirtualLoop(index: 0, simulator: simulator, lifetime: secondsUntilClosed)
            network = VirtualNetwork(internet: internet, loops: [loop], lifetime: secondsUntilClosed)
        }

        func connect(_ completion: @escaping () -> Void) {
            loop.enter(after: 0) {
                self.network.connect(Machine.address, on: self.loop) { result in
                    guard case .success(let transport) = result else { return }
                    self.transport = transport
                    transport.start(self)
                    completion()
                }
            }
        }

        func send(_ pieces: [Outgoing]) { loop.enter(after: 0) { self.transport?.send(pieces) } }

        func receiveTarget() -> ReceiveTarget? { nil }
        func received(_ bytes: ByteSlice, isInTarget: Bool) {}
        func sent() {}
        func closed(_ reason: CloseReason) { isClosed = true }
    }
}

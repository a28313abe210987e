// A simulated cluster with dedicated controllers, and helpers for sending requests to its brokers.

import Basics
import Broker
import ClusterImage
import Environment
import KafkaProtocol

/// The controllers are named `n1`, `n2`, ..., and the brokers `n11`, `n12`, ...
final class SeparateNodes {
    let simulator: Simulator
    let internet: VirtualInternet
    let controllers: [Machine]
    let brokers: [Machine]
    private var peers: [Peer] = []

    typealias Settings = [(key: String, value: String)]

    /// `common`: settings of all nodes. `brokers` has the settings of each broker.
    init(
        seed: UInt64, controllers count: Int, common: Settings = [], controllerSettings: Settings = [],
        brokers: [Settings]
    ) {
        let simulator = Simulator(seed: seed)
        let internet = VirtualInternet(simulator)
        self.simulator = simulator
        self.internet = internet
        let voters = (1...count).map { "\($0)@n\($0):9093" }.joined(separator: ",")
        let common =
            [
                ("cluster.id", "5L6g3nShT-eMCtK--X86sw"), ("controller.listener.names", "CONTROLLER"),
                ("controller.quorum.voters", voters), ("broker.session.timeout.ms", "300000"),
            ] + common
        func machine(_ id: Int, _ role: String, _ listener: String, _ own: Settings) -> Machine {
            let given = [("node.id", "\(id)"), ("process.roles", role), ("listeners", listener)]
            let machine = Machine(simulator, internet: internet, settings: common + given + own, name: "n\(id)")
            // No two machines have the same monotonic clock.
            machine.uptime = Int64(simulator.number(in: 0...1_000_000)) * 1_000_000_000
            return machine
        }
        controllers = (1...count).map { machine($0, "controller", "CONTROLLER://n\($0):9093", controllerSettings) }
        self.brokers = zip(11..., brokers).map { machine($0, "broker", "PLAINTEXT://n\($0):9092", $1) }
    }

    func begin() -> Bool {
        for machine in controllers + brokers { machine.start() }
        return simulator.run(seconds: 60) { self.brokers.allSatisfy(\.hasStarted) }
    }

    func wait(seconds: Int64) { _ = simulator.run(seconds: seconds) { false } }

    /// The metadata that the first broker has.
    var image: ClusterImage? { brokers[0].broker?.image }

    /// Cuts a broker off from the controllers.
    func cutOff(_ broker: Machine, seconds: Int64) {
        for controller in controllers {
            internet.close(from: controller.name, to: broker.name, for: seconds * 1_000_000_000)
            internet.close(from: broker.name, to: controller.name, for: seconds * 1_000_000_000)
        }
    }

    /// Sends a request over a connection of its own, which is returned.
    @discardableResult
    func send<Request: RequestMessage>(
        _ request: Request, version: Int16, to broker: Machine,
        completion: @escaping (Request.Response) -> Void = { _ in }
    ) -> Peer {
        let peer = Peer(
            "user \(peers.count)", simulator: simulator, internet: internet,
            to: SocketAddress(host: broker.name, port: 9092))
        peers.append(peer)
        peer.loop.enter(after: 0) {
            peer.connect { _ in
                peer.call(request, version: version) { response in if let response { completion(response) } }
            }
        }
        return peer
    }

    /// Returns the response to a request; nil if there is none within a minute.
    func sendRequest<Request: RequestMessage>(_ request: Request, version: Int16, of broker: Machine) -> Request
        .Response?
    {
        var response: Request.Response?
        send(request, version: version, to: broker) { response = $0 }
        _ = simulator.run(seconds: 60) { response != nil }
        return response
    }
}

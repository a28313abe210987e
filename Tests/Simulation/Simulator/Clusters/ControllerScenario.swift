// Simulates three combined broker/controller nodes. The seed selects one fault:
//
// - The event loops of an election winner pause while its disk I/O continues, as on a swapping machine.
// - All nodes are killed and restart within a second, and clients send requests immediately.
// - Each sync in a data directory of the active controller takes over 30 seconds.
// - The same happens in its metadata directory, while the majority depends on that node.
//
// No process may exit, a leader must be elected, each node must list itself in Metadata responses, and registrations
// and controller requests must complete in time.

import Basics
import Broker
import Environment
import KafkaProtocol

package final class ControllerScenario {
    private let simulator: Simulator
    private let internet: VirtualInternet
    private let machines: [Machine]
    private var violations: [String] = []
    private var stalls: [WinnerStall] = []

    private init(seed: UInt64) {
        let simulator = Simulator(seed: seed)
        let internet = VirtualInternet(simulator)
        self.simulator = simulator
        self.internet = internet
        machines = (1...3).map {
            Machine(simulator, internet: internet, settings: ControllerScenario.settings(of: $0), name: "n\($0)")
        }
    }

    private static func settings(of id: Int) -> [(key: String, value: String)] {
        [
            ("node.id", "\(id)"), ("process.roles", "broker,controller"), ("cluster.id", "5L6g3nShT-eMCtK--X86sw"),
            ("listeners", "PLAINTEXT://n\(id):9092,CONTROLLER://n\(id):9093"),
            ("controller.listener.names", "CONTROLLER"),
            ("controller.quorum.voters", (1...3).map { "\($0)@n\($0):9093" }.joined(separator: ",")),
            ("log.dirs", "/data,/more"), ("broker.session.timeout.ms", "3000"), ("broker.heartbeat.interval.ms", "500"),
        ]
    }

    /// Runs the scenario with one seed.
    package static func run(seed: UInt64) -> ProduceAndFetch.SimulationOutcome {
        let scenario = ControllerScenario(seed: seed)
        scenario.begin()
        if scenario.violations.isEmpty {
            scenario.startPolling()
            switch seed % 4 {
            case 0: scenario.stallWinners()
            case 1: scenario.restartAll()
            case 2: scenario.slowDown()
            default: scenario.slowMetadataDown()
            }
            for poller in scenario.pollers { poller.isEnding = true }
        }
        let simulator = scenario.simulator
        return ProduceAndFetch.SimulationOutcome(
            violations: scenario.violations, trace: simulator.trace, traceHash: simulator.traceHash,
            events: simulator.eventCount, simulatedSeconds: Double(simulator.now) / 1e9)
    }

    // MARK: Steps

    private func begin() {
        for machine in machines { machine.start() }
        expect("the nodes start", seconds: 40, isDone: areHealthy)
    }

    /// Whether all nodes are serving and one is the active controller.
    private func areHealthy() -> Bool {
        machines.allSatisfy { !$0.hasExited && $0.hasStarted } && active != nil
    }

    private var active: Machine? { machines.first { !$0.hasExited && $0.broker?.isActiveController ?? false } }

    private func recordViolation(_ text: String) {
        simulator.addTrace("VIOLATION \(text)")
        violations.append(text)
    }

    private func expect(_ what: String, seconds: Int64, isDone: () -> Bool) {
        guard !simulator.run(seconds: seconds, until: { isDone() || !self.violations.isEmpty }) else { return }
        recordViolation("not within \(seconds) s: \(what)")
    }

    private func pass(milliseconds: Int) {
        let end = simulator.now + Int64(milliseconds) * 1_000_000
        simulator.after(end - simulator.now) {}
        _ = simulator.run(seconds: Int64(milliseconds / 1000 + 1), until: { simulator.now >= end })
    }

    private func kill(_ machine: Machine) {
        machine.kill(power: false)
        machine.disk.observer = nil
    }

    private func checkProcesses() {
        for machine in machines where machine.hasHalted || machine.failure != nil {
            recordViolation("\(machine.name) ended by itself: \(machine.failure ?? "")")
        }
    }

    // MARK: Paused election winner

    private func stallWinners() {
        for _ in 0..<3 where violations.isEmpty {
            stalls = machines.map { WinnerStall($0, for: simulator.number(in: 2000...8000)) }
            guard let leader = active else { return recordViolation("nobody decides") }
            kill(leader)
            expect("somebody wins the election", seconds: 30) { stalls.contains(where: \.hasBegun) }
            stalls = []
            leader.start()
            expect("the quorum has a leader again", seconds: 40, isDone: areHealthy)
            checkProcesses()
        }
    }

    // MARK: Full restart

    private var pollers: [MetadataPoller] = []

    private func startPolling() {
        pollers = machines.enumerated().map { index, machine in
            MetadataPoller(
                Peer(
                    "asker-\(machine.name)", simulator: simulator, internet: internet,
                    to: SocketAddress(host: machine.name, port: 9092))
            ) {
                [unowned self] brokers in
                if !brokers.contains(Int32(index + 1)) {
                    recordViolation("\(machine.name) names the brokers \(brokers), and not itself")
                }
            }
        }
        for poller in pollers { poller.begin() }
    }

    private func restartAll() {
        for _ in 0..<5 where violations.isEmpty {
            for machine in machines { kill(machine) }
            for machine in machines.shuffled(using: &order) {
                pass(milliseconds: simulator.number(in: 0...300))
                machine.start()
            }
            expect("the nodes start again", seconds: 40, isDone: areHealthy)
            pass(milliseconds: 500)
            checkProcesses()
        }
        if pollers.contains(where: { $0.responses == 0 }) { recordViolation("a node never answered") }
    }

    private lazy var order = SeededRandom(seed: simulator.next())

    // MARK: Slow log directory

    /// The time limit for each request, in seconds.
    private static let maxResponseSeconds: Int64 = 12

    private func slowDown() {
        guard let slow = active else { return recordViolation("nobody decides") }
        let others = machines.filter { $0 !== slow }
        slow.disk.faults.change(below: "/more") { $0.syncDuration = 35_000_000_000 }
        simulator.addTrace("SLOW \(slow.name)")
        var responses: [String: Bool] = [:]
        func sendRequest(_ machine: Machine, _ topic: String) {
            responses["\(topic) at \(machine.name)"] = false
            let peer = Peer(
                "maker-\(topic)", simulator: simulator, internet: internet,
                to: SocketAddress(host: machine.name, port: 9092))
            let request = CreateTopicsRequest {
                let made = CreateTopicsRequest.CreatableTopic {
                    $0.name = topic
                    $0.numPartitions = 4
                    $0.replicationFactor = 3
                }
                $0.topics = [made]
                $0.timeoutMs = 30_000
            }
            peer.loop.enter(after: 0) { [self] in
                peer.connect { _ in
                    peer.call(request, version: 5) { response in
                        responses["\(topic) at \(machine.name)"] = true
                        let code = response?.topics.first?.errorCode ?? .unknownServerError
                        if code.isError { self.recordViolation("\(topic) is not made: \(code)") }
                    }
                }
            }
        }
        sendRequest(others[0], "first")
        pass(milliseconds: 1000)
        kill(others[1])
        others[1].start()
        sendRequest(others[0], "second")
        sendRequest(slow, "third")
        expect("every topic is answered", seconds: ControllerScenario.maxResponseSeconds) {
            responses.values.allSatisfy { $0 }
        }
        expect("a node that starts registers and serves", seconds: ControllerScenario.maxResponseSeconds) {
            others[1].hasStarted
        }
        slow.disk.faults.repair()
        expect("all are well", seconds: 120, isDone: areHealthy)
        checkProcesses()
    }

    /// Metadata commits wait for the slow disk, but client requests to that node must not.
    private func slowMetadataDown() {
        guard let slow = active, let other = machines.first(where: { $0 !== slow }) else {
            return recordViolation("nobody decides")
        }
        kill(other)
        slow.disk.faults.change(below: "/data") { $0.syncDuration = 35_000_000_000 }
        simulator.addTrace("SLOW \(slow.name)")
        let peer = Peer(
            "user", simulator: simulator, internet: internet, to: SocketAddress(host: slow.name, port: 9092))
        var isAnswered = false
        let request = MetadataRequest {
            $0.topics = [MetadataRequest.MetadataRequestTopic { $0.name = "new" }]
            $0.allowAutoTopicCreation = true
        }
        peer.loop.enter(after: 0) {
            peer.connect { _ in peer.call(request, version: 9) { isAnswered = $0 != nil } }
        }
        expect("a question that makes a topic is answered", seconds: ControllerScenario.maxResponseSeconds) {
            isAnswered
        }
        slow.disk.faults.repair()
        other.start()
        expect("all are well", seconds: 120, isDone: areHealthy)
        checkProcesses()
    }
}

/// Pauses a machine's event loops as soon as it persists that it is the quorum leader.
private final class WinnerStall: DiskObserver {
    private let machine: Machine
    private let duration: Int64
    private(set) var hasBegun = false

    init(_ machine: Machine, for milliseconds: Int) {
        self.machine = machine
        duration = Int64(milliseconds) * 1_000_000
        machine.disk.observer = self
    }

    func wrote(_ bytes: [UInt8], to path: String) {
        guard !hasBegun, path.contains("quorum-state"),
            String(decoding: bytes, as: UTF8.self).contains("\"leaderId\":\(machine.name.dropFirst()),")
        else { return }
        hasBegun = true
        machine.simulator.addTrace("the loops of \(machine.name) stand still for \(duration / 1_000_000) ms")
        machine.lifetime.loopsStalledUntil = machine.simulator.now + duration
    }

    func synced(_ path: String?) {}
}

/// Sends Metadata requests continuously, from the moment a node accepts connections.
private final class MetadataPoller {
    private let peer: Peer
    private let check: ([Int32]) -> Void
    private(set) var responses = 0
    var isEnding = false

    init(_ peer: Peer, check: @escaping ([Int32]) -> Void) {
        self.peer = peer
        self.check = check
    }

    func begin() { again(after: 0) }

    private func again(after delay: Int64) {
        guard !isEnding else { return }
        peer.loop.enter(after: delay) { [self] in
            guard peer.isConnected else {
                return peer.connect { [self] isConnected in again(after: isConnected ? 0 : 1_000_000) }
            }
            peer.call(MetadataRequest { $0.topics = [] }, version: 9) { [self] response in
                if let response {
                    responses += 1
                    check(response.brokers.map(\.nodeId))
                }
                again(after: 2_000_000)
            }
        }
    }
}

// Simulates clients that commit increasing offsets and fetch them back while the broker is stopped and killed.
// Acknowledged commits must survive, and no unsent offset may appear (I14). After the faults, all clients must finish.

import Basics
import Broker
import Bytes
import Environment
import KafkaProtocol

/// Commits 1, 2, 3 and so on for one group.
final class SimulatedCommitter {
    private let simulator: Simulator
    private let peer: Peer
    let group: String
    private let total: Int64
    private var acknowledged: Int64 = 0
    /// The greatest offset that was sent.
    private var sent: Int64 = 0
    private(set) var violations: [String] = []

    init(_ group: String, simulator: Simulator, internet: VirtualInternet, total: Int) {
        self.simulator = simulator
        self.group = group
        self.total = Int64(total)
        peer = Peer("committer \(group)", simulator: simulator, internet: internet)
    }

    var isDone: Bool { acknowledged >= total }

    func start() { peer.loop.enter(after: simulator.delay(upTo: 1000)) { self.connect() } }

    private func retry() {
        peer.loop.enter(after: 20_000_000 + simulator.delay(upTo: 20_000)) { self.connect() }
    }

    private func connect() {
        guard !peer.isConnected else { return findCoordinator() }
        peer.connect { isThere in
            if isThere { self.createTopic() } else { self.retry() }
        }
    }

    private func createTopic() {
        let request = CreateTopicsRequest {
            $0.topics = [
                CreateTopicsRequest.CreatableTopic {
                    $0.name = "t"
                    $0.numPartitions = 1
                    $0.replicationFactor = 1
                }
            ]
        }
        peer.call(request, version: 7) { response in
            if response == nil { self.retry() } else { self.findCoordinator() }
        }
    }

    private func findCoordinator() {
        peer.call(FindCoordinatorRequest { $0.coordinatorKeys = [self.group] }, version: 6) { response in
            guard response?.coordinators.first?.errorCode == ErrorCode.none else { return self.retry() }
            self.next()
        }
    }

    private func next() { if simulator.chance(30) { fetch() } else { commit() } }

    private func commit() {
        let offset = acknowledged + 1
        sent = max(sent, offset)
        let request = OffsetCommitRequest {
            $0.groupId = group
            $0.topics = [
                OffsetCommitRequest.OffsetCommitRequestTopic {
                    $0.name = "t"
                    $0.partitions = [
                        OffsetCommitRequest.OffsetCommitRequestPartition { $0.committedOffset = offset }
                    ]
                }
            ]
        }
        peer.call(request, version: 9) { response in
            let code = response?.topics.first?.partitions.first?.errorCode
            guard code == ErrorCode.none else {
                if let code { self.simulator.addTrace("\(self.group) commit refused \(code)") }
                return self.retry()
            }
            self.acknowledged = offset
            self.simulator.addTrace("\(self.group) committed \(offset)")
            self.peer.loop.enter(after: self.simulator.delay(upTo: 5000)) { self.next() }
        }
    }

    /// Fetches the committed offset and checks it against the acknowledged and sent ones.
    private func fetch() {
        let request = OffsetFetchRequest {
            $0.groups = [
                OffsetFetchRequest.OffsetFetchRequestGroup {
                    $0.groupId = group
                    $0.topics = [
                        OffsetFetchRequest.OffsetFetchRequestTopics {
                            $0.name = "t"
                            $0.partitionIndexes = [0]
                        }
                    ]
                }
            ]
        }
        peer.call(request, version: 9) { response in
            guard let found = response?.groups.first, found.errorCode == .none,
                let partition = found.topics.first?.partitions.first
            else { return self.retry() }
            self.simulator.addTrace("\(self.group) finds \(partition.committedOffset)")
            let known = self.acknowledged == 0 ? -1 : self.acknowledged
            if partition.committedOffset < known || partition.committedOffset > max(self.sent, known) {
                self.violations.append(
                    "\(self.group) finds \(partition.committedOffset), acknowledged \(known), sent \(self.sent)")
            }
            self.peer.loop.enter(after: self.simulator.delay(upTo: 5000)) { self.next() }
        }
    }
}

/// Runs the scenario with one seed.
package enum CommitOffsets {
    package static func run(seed: UInt64) -> ProduceAndFetch.SimulationOutcome {
        let simulator = Simulator(seed: seed)
        let internet = VirtualInternet(simulator)
        internet.breakChance = simulator.chance(30) ? 1 : 0
        let settings = [
            (key: "offsets.topic.num.partitions", value: String(simulator.number(in: 1...4))),
            (key: "offsets.topic.compression.codec", value: String(simulator.number(in: 0...4))),
        ]
        let machine = Machine(simulator, internet: internet, settings: settings)
        let committers = (0..<simulator.number(in: 1...4)).map { number in
            SimulatedCommitter(
                "g\(number)", simulator: simulator, internet: internet, total: simulator.number(in: 10...60))
        }
        var violations: [String] = []
        machine.start()
        for committer in committers { committer.start() }
        for _ in 0..<simulator.number(in: 0...4) {
            let moment = simulator.now + 100_000_000 + simulator.delay(upTo: 500_000)
            _ = simulator.run(seconds: 2, until: { simulator.now >= moment })
            if simulator.chance(40), machine.isServing { machine.stop() } else { machine.kill(power: false) }
            _ = simulator.run(seconds: 1, until: { simulator.chance(1) })
            if machine.failure == nil { machine.start() }
            if let failure = machine.failure {
                violations.append(failure)
                break
            }
        }
        internet.breakChance = 0
        if !simulator.run(seconds: 60, until: { committers.allSatisfy(\.isDone) }) {
            violations.append("the committers do not come to an end")
        }
        violations += committers.flatMap(\.violations)
        return ProduceAndFetch.SimulationOutcome(
            violations: violations, trace: simulator.trace, traceHash: simulator.traceHash,
            events: simulator.eventCount, simulatedSeconds: Double(simulator.now) / 1e9)
    }
}

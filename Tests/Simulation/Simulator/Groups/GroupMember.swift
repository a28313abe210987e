// A consumer group member process: Martlet's client on its own virtual loop. It takes time to process each batch, and
// can pause, be partitioned, crash, leave, or exit on a fatal error.

import Basics
import Broker
import Bytes
import ClientCore
import Environment
import KafkaConnection
import KafkaProtocol
import Records

struct MemberSettings {
    var group: String
    var name: String
    var groupProtocol: GroupProtocol
    var assignors: [ClassicAssignor]
    var instanceId: String?
    /// Microseconds that a batch may take.
    var maxProcessingTime: Int
}

extension Environment {
    /// A process without a disk of its own.
    static func process(_ simulator: Simulator, internet: VirtualInternet, lifetime: ProcessLifetime) -> Environment {
        let loop = VirtualLoop(index: 0, simulator: simulator, lifetime: lifetime)
        return Environment(
            clock: VirtualClock(simulator: simulator), random: VirtualRandom(simulator: simulator), loops: [loop],
            fileSystem: VirtualDisk(simulator),
            network: VirtualNetwork(internet: internet, loops: [loop], lifetime: lifetime),
            pool: VirtualPool(simulator: simulator, lifetime: lifetime))
    }
}

/// One process of a member.
final class GroupMember: GroupReader {
    static let topic = "t"

    let settings: MemberSettings
    let name: String
    let lifetime: ProcessLifetime
    private let simulator: Simulator
    private let internet: VirtualInternet
    private let oracle: GroupOracle
    private let client: ClusterClient
    private let consumer: GroupConsumer
    private(set) var held: Set<Int32> = []
    /// It has crashed, left or ended; it owns nothing, and says nothing more.
    private(set) var isOver = false
    /// The process is gone.
    private(set) var isGone = false
    /// The member's past identities, which `StaleMember` impersonates.
    private(set) var identities: [MemberIdentity] = []

    var group: String { settings.group }
    var memberId: String { consumer.identity.memberId }
    var generation: Int32 { consumer.identity.generation }
    var identity: MemberIdentity { consumer.identity }
    var heldUpUntil: Int64 { max(lifetime.stalledUntil, lifetime.silentUntil) }

    init(_ simulator: Simulator, internet: VirtualInternet, oracle: GroupOracle, settings: MemberSettings, number: Int)
    {
        self.simulator = simulator
        self.internet = internet
        self.oracle = oracle
        self.settings = settings
        name = "\(settings.name)/\(number)"
        lifetime = ProcessLifetime(name)
        let environment = Environment.process(simulator, internet: internet, lifetime: lifetime)
        var client = ClientSettings(bootstrap: [Machine.address])
        client.requestTimeout = .seconds(4)
        client.channel.clientId = settings.name
        client.channel.setupTimeout = .seconds(4)
        self.client = ClusterClient(environment, on: environment.loops[0], settings: client)
        consumer = GroupConsumer(self.client, settings: GroupMember.consumerSettings(settings))
    }

    private static func consumerSettings(_ settings: MemberSettings) -> GroupConsumerSettings {
        var consumer = GroupConsumerSettings(group: settings.group, topics: [topic])
        consumer.groupProtocol = settings.groupProtocol
        consumer.instanceId = settings.instanceId
        consumer.assignors = settings.assignors
        consumer.sessionTimeout = .seconds(6)
        consumer.heartbeatInterval = .milliseconds(1500)
        consumer.rebalanceTimeout = .seconds(8)
        consumer.commitInterval = .milliseconds(700)
        consumer.reset = .earliest
        consumer.fetch.fetchWait = .seconds(2)
        return consumer
    }

    private func onLoop(_ action: @escaping () -> Void) {
        (client.loop as? VirtualLoop)?.enter(after: simulator.delay(upTo: 1000), action: action)
    }

    func start() {
        simulator.addTrace("\(name) starts, \(settings.groupProtocol.rawValue) \(settings.assignors.map(\.rawValue))")
        oracle.add(self)
        consumer.onEvent = { [weak self] event in self?.handleEvent(event) }
        onLoop { self.consumer.start() }
    }

    // MARK: Consumer events

    private func handleEvent(_ event: GroupConsumer.Event) {
        guard !isOver else { return }
        if identities.last != identity { identities.append(identity) }
        switch event {
        case .records(let records): work(on: records)
        case .end, .reset, .assigning, .revoking: break
        case .assigned(let begun):
            for entry in begun {
                held.insert(entry.partition.partition)
                oracle.startReported(to: self, partition: entry.partition.partition, offset: entry.offset.rawValue)
            }
            simulator.addTrace(
                "\(name) reads \(begun.map { "\($0.partition.partition)@\($0.offset)" }) in \(generation)")
            if settings.groupProtocol == .consumer { oracle.epochReported(to: self, epoch: generation) }
            _ = oracle.owners(of: group)
        case .revoked(let partitions, let isLost):
            for partition in partitions { held.remove(partition.partition) }
            simulator.addTrace("\(name) \(isLost ? "lost" : "gave up") \(partitions.map(\.partition))")
        case .committed(let offsets):
            for (partition, offset) in offsets.sorted(by: { $0.key < $1.key }) {
                oracle.commitAcknowledged(to: self, partition: partition.partition, offset: offset.rawValue)
            }
        case .commitFailed(let error): simulator.addTrace("\(name) commit: \(error)")
        case .failed(let error): failed(error)
        }
    }

    private func work(on records: FetchedRecords) {
        let loop = client.loop
        let pause = simulator.chance(2) ? 20 * settings.maxProcessingTime : settings.maxProcessingTime
        let delay = simulator.delay(upTo: pause)
        _ = loop.schedule(at: loop.now + .nanoseconds(delay)) { [self] in
            check(records)
            oracle.process(
                group, partition: records.partition.partition, offsets: records.from.rawValue..<records.next.rawValue)
            consumer.release(records)
        }
    }

    private func check(_ records: FetchedRecords) {
        var walk = FetchedRecordIterator(records)
        var next = records.from
        while let record = try? walk.next() {
            if record.offset != next { oracle.recordViolation("\(name) was given \(record.offset) instead of \(next)") }
            next = record.offset + 1
        }
        if next != records.next {
            oracle.recordViolation("\(name) was given records up to \(next) instead of \(records.next)")
        }
    }

    /// The expected fatal errors are an instance ID conflict, and a timeout while there is no coordinator. A new client
    /// also gives up if its first three connections break, because a listener that requires SASL behaves the same way.
    private func failed(_ error: ClientError) {
        simulator.addTrace("\(name) failed: \(error)")
        switch error {
        case .timedOut, .refused(.fencedInstanceId, _), .refused(.unreleasedInstanceId, _): break
        case .channel(.unanswered) where identities.count == 1 && lifetime.brokenConnections >= 3: break
        default: oracle.recordViolation("\(name) failed: \(error)")
        }
        end()
    }

    // MARK: Termination

    private func end() {
        held = []
        isOver = true
        oracle.remove(self)
        onLoop { self.closeAndExit() }
    }

    private func closeAndExit() {
        client.close()
        die()
    }

    private func die() {
        isGone = true
        lifetime.isAlive = false
        internet.died(lifetime)
    }

    /// Exits without leaving the group.
    func crash() {
        guard !isOver else { return }
        simulator.addTrace("\(name) CRASH")
        held = []
        isOver = true
        oracle.remove(self)
        die()
    }

    /// Leaves the group gracefully, without releasing records already delivered.
    func leave() {
        guard !isOver else { return }
        simulator.addTrace("\(name) leaves")
        held = []
        isOver = true
        onLoop {
            let deadline = self.client.loop.now + .seconds(5)
            self.consumer.close(deadline: deadline) { _ in
                self.oracle.remove(self)
                self.onLoop { self.closeAndExit() }
            }
        }
    }

    func stall(nanoseconds: Int64) {
        simulator.addTrace("\(name) stands still for \(nanoseconds / 1_000_000) ms")
        lifetime.stalledUntil = max(lifetime.stalledUntil, simulator.now + nanoseconds + 1)
    }

    func silence(nanoseconds: Int64) {
        simulator.addTrace("\(name) is cut off for \(nanoseconds / 1_000_000) ms")
        lifetime.silentUntil = max(lifetime.silentUntil, simulator.now + nanoseconds + 1)
    }
}

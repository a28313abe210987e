// Simulates one broker with one or two consumer groups, a producer, an operator and zombie members. Members use both
// protocols, eager and cooperative assignors and static membership; mixed groups are converted online.
//
// Members pause beyond their sessions, are partitioned, crash, leave and rejoin. Connections break, the wall clock
// jumps and the disk is slow. The broker is stopped and killed, and loses power if its topics use fsync. Afterward
// every group must stabilize. `GroupOracle` checks the invariants.

import Basics
import Broker
import ClientCore
import ReplicaManagement

package final class GroupScenario {
    private let simulator: Simulator
    private let internet: VirtualInternet
    private let machine: Machine
    private let oracle: GroupOracle
    private let producer: GroupProducer
    private let staleMember: StaleMember
    private let administrator: OffsetResetter
    private let groups: [SimulatedGroup]
    private let partitions: Int
    /// When the broker comes back; nil while it is there.
    private var restartsAt: Int64?
    private var hasLostPower = false
    private var isReading = false

    private init(seed: UInt64) {
        let simulator = Simulator(seed: seed)
        self.simulator = simulator
        internet = VirtualInternet(simulator)
        internet.breakChance = simulator.chance(20) ? 1 : 0
        if simulator.chance(25) { simulator.maxPoolDelay = 200_000 }
        let usesFsync = simulator.chance(40)
        oracle = GroupOracle(simulator, usesFsync: usesFsync)
        machine = Machine(
            simulator, internet: internet, settings: GroupScenario.settings(simulator, usesFsync: usesFsync))
        machine.disk.observer = oracle.log
        partitions = simulator.number(in: 1...5)
        producer = GroupProducer(simulator, internet: internet, partitions: partitions)
        staleMember = StaleMember(simulator, internet: internet, oracle: oracle, partitions: partitions)
        administrator = OffsetResetter(simulator, internet: internet, oracle: oracle)
        groups = (0..<(simulator.chance(30) ? 2 : 1)).map { SimulatedGroup(simulator, id: "g\($0)") }
        staleMember.known = { [groups] in groups.flatMap(\.pastIdentities) }
        oracle.onGeneration = { [weak self] group in self?.convert(group) }
    }

    private static func settings(_ simulator: Simulator, usesFsync: Bool) -> [(key: String, value: String)] {
        func pick(_ values: [Int]) -> String { String(values[simulator.number(in: 0...values.count - 1)]) }
        return [
            // Rarer than in short histories.
            ("log.cleaner.backoff.ms", "400"), ("log.retention.check.interval.ms", "2000"),
            ("log.durability", usesFsync ? "fsync" : "page-cache"),
            ("offsets.retention.minutes", pick([1, 10_080])), ("offsets.retention.check.interval.ms", "1500"),
            ("group.initial.rebalance.delay.ms", pick([0, 500, 3000])), ("group.min.session.timeout.ms", "1000"),
            ("group.consumer.min.session.timeout.ms", "1000"), ("group.consumer.session.timeout.ms", "6000"),
            ("group.consumer.min.heartbeat.interval.ms", "500"), ("group.consumer.heartbeat.interval.ms", "1500"),
            ("group.consumer.assignment.interval.ms", pick([0, 1000])),
        ]
    }

    /// Runs the scenario with one seed.
    package static func run(seed: UInt64) -> ProduceAndFetch.SimulationOutcome {
        let scenario = GroupScenario(seed: seed)
        scenario.run()
        let simulator = scenario.simulator
        return ProduceAndFetch.SimulationOutcome(
            violations: scenario.oracle.violations, trace: simulator.trace, traceHash: simulator.traceHash,
            events: simulator.eventCount, simulatedSeconds: Double(simulator.now) / 1e9)
    }

    // MARK: Phases

    private func run() {
        machine.start()
        producer.start()
        staleMember.start()
        guard step(seconds: 20, until: { self.producer.hasTopic }) else {
            return oracle.recordViolation("no topic was made")
        }
        for _ in 0..<simulator.number(in: 2...9) {
            pause(seconds: simulator.number(in: 1...9))
            fault()
            guard oracle.violations.isEmpty else { return }
        }
        finish()
        if oracle.violations.isEmpty { convertWhileRevoking() }
    }

    /// Runs for a while, restarts what is to be restarted, and stops at the first violation.
    private func step(seconds: Int, until isDone: @escaping () -> Bool) -> Bool {
        let end = simulator.now + Int64(seconds) * 1_000_000_000
        var next = simulator.now
        while simulator.now < end, oracle.violations.isEmpty {
            next += 100_000_000
            // An empty event makes the virtual clock advance.
            simulator.after(next - simulator.now) {}
            let isReached = simulator.run(seconds: 1, maxEvents: 500_000) {
                self.reloadLogIfServing()
                return self.simulator.now >= next || !self.oracle.violations.isEmpty
            }
            guard isReached else {
                oracle.recordViolation("too much happens in a tenth of a second")
                return false
            }
            if isDone() { return true }
            maintain()
        }
        return isDone()
    }

    private func pause(seconds: Int) { _ = step(seconds: seconds) { false } }

    /// After each event: reads the log as soon as the broker serves.
    private func reloadLogIfServing() {
        guard !isReading, machine.isServing else { return }
        isReading = true
        for fault in oracle.log.reload(machine.disk, lostPower: hasLostPower) { oracle.recordViolation(fault) }
        hasLostPower = false
        oracle.servesSince = simulator.now
    }

    private func maintain() {
        if let failure = machine.failure { oracle.recordViolation("the broker failed: \(failure)") }
        if let at = restartsAt, at <= simulator.now {
            restartsAt = nil
            machine.start()
        }
        for group in groups {
            for slot in group.slots {
                slot.supervise { GroupMember(simulator, internet: internet, oracle: oracle, settings: $0, number: $1) }
            }
        }
    }

    // MARK: Faults

    private func fault() {
        let group = groups[simulator.number(in: 0...groups.count - 1)]
        let slot = group.slots[simulator.number(in: 0...group.slots.count - 1)]
        let duration = Int64(simulator.number(in: 500...20_000)) * 1_000_000
        switch simulator.number(in: 0...13) {
        case 0, 1: slot.current?.stall(nanoseconds: duration)
        case 2: slot.current?.silence(nanoseconds: duration)
        case 3: slot.current?.crash()
        case 4:
            if group.isMixed, simulator.chance(70) { slot.settings.groupProtocol.toggle() }
            slot.current?.leave()
        case 5, 6: startDuplicate(slot, duration: duration)
        case 7: if let process = slot.current { internet.dropConnections(process.lifetime) }
        case 8: simulator.wallClockJump += Int64(simulator.number(in: -200...200)) * 1000
        case 9: reset(group)
        case 10: for other in group.slots { other.current?.stall(nanoseconds: duration) }
        default: endBroker()
        }
    }

    /// Pauses a member and starts a replacement with the same name. The old process resumes later.
    private func startDuplicate(_ slot: MemberSlot, duration: Int64) {
        guard let old = slot.current else { return }
        old.stall(nanoseconds: duration)
        if group(of: slot).isMixed, simulator.chance(30) { slot.settings.groupProtocol.toggle() }
        slot.start { GroupMember(simulator, internet: internet, oracle: oracle, settings: $0, number: $1) }
    }

    /// Adds a consumer-protocol member, converting the group before another member has learned its revocations for the
    /// new generation.
    private func convert(_ id: String) {
        guard !staleMember.isEnding, let group = groups.first(where: { $0.id == id }), group.isMixed,
            simulator.chance(30)
        else { return }
        let slots = group.slots.filter { $0.current != nil }
        guard slots.count > 1 else { return }
        let late = simulator.number(in: 0...slots.count - 1)
        let other = slots[(late + 1) % slots.count]
        simulator.after(0) { [self] in
            slots[late].current?.stall(nanoseconds: Int64(simulator.number(in: 500...4000)) * 1_000_000)
            other.current?.crash()
            other.settings.groupProtocol = .consumer
            other.start {
                GroupMember(self.simulator, internet: self.internet, oracle: self.oracle, settings: $0, number: $1)
            }
        }
    }

    private func group(of slot: MemberSlot) -> SimulatedGroup {
        let group = groups.first { $0.slots.contains { $0 === slot } }
        guard let group else { preconditionFailure("a seat of another world") }
        return group
    }

    private func endBroker() {
        guard restartsAt == nil, machine.isServing else { return }
        let power = oracle.usesFsync && simulator.chance(50)
        if !power, simulator.chance(30) { machine.stop() } else { machine.kill(power: power) }
        oracle.log.died(lostPower: power)
        hasLostPower = power
        isReading = false
        restartsAt = simulator.now + simulator.delay(upTo: simulator.chance(20) ? 10_000_000 : 1_000_000)
    }

    /// All members go, the operator resets the offsets, all come back.
    private func reset(_ group: SimulatedGroup) {
        for slot in group.slots {
            slot.isVacant = true
            if simulator.chance(70) { slot.current?.leave() } else { slot.current?.crash() }
        }
        if step(seconds: 30, until: { [oracle] in self.isReading && oracle.log[group.id].isEmpty }) {
            var isDone = false
            administrator.reset(group.id) { isDone = true }
            _ = step(seconds: 20) { isDone }
        }
        for slot in group.slots { slot.isVacant = false }
    }

    // MARK: The end

    private func finish() {
        simulator.addTrace("the faults stop")
        internet.breakChance = 0
        producer.isEnding = true
        staleMember.isEnding = true
        var problem: String?
        var settled: (owners: [String], since: Int64)?
        let isSettled = step(seconds: 150) {
            problem = self.unsettled()
            let owners = self.groups.map { "\(self.oracle.ownerNames($0.id))" }
            if problem != nil || settled?.owners != owners { settled = nil }
            guard problem == nil else { return false }
            let since = settled?.since ?? self.simulator.now
            settled = (owners, since)
            // Require stable owners for six seconds, to detect processes that keep fencing each other.
            return self.simulator.now - since >= 6_000_000_000
        }
        if !isSettled, oracle.violations.isEmpty {
            oracle.recordViolation("does not settle: \(problem ?? "members take turns")")
        }
        simulator.addTrace("end")
    }

    /// Adds a member to a stable cooperative group, pauses the others before they learn of their revocations, and adds
    /// a consumer-protocol member. The unrevoked partitions must not be reassigned yet.
    private func convertWhileRevoking() {
        let isCooperative = { (slot: MemberSlot) in
            slot.settings.groupProtocol == .classic && slot.settings.assignors == [.cooperativeSticky]
        }
        guard let group = groups.first(where: { $0.slots.count < partitions && $0.slots.allSatisfy(isCooperative) })
        else { return }
        func join(_ groupProtocol: GroupProtocol) {
            var settings = group.slots[0].settings
            settings.name = "\(group.id).\(groupProtocol)"
            settings.groupProtocol = groupProtocol
            settings.instanceId = nil
            GroupMember(simulator, internet: internet, oracle: oracle, settings: settings, number: 1).start()
        }
        var isAssigned = false
        oracle.onGeneration = { if $0 == group.id { isAssigned = true } }
        join(.classic)
        guard simulator.run(seconds: 10, until: { isAssigned }) else { return }
        for slot in group.slots { slot.current?.stall(nanoseconds: 3_000_000_000) }
        join(.consumer)
        pause(seconds: 4)
    }

    private func unsettled() -> String? {
        guard producer.isDone, isReading, let broker = machine.broker else { return "there is no broker" }
        let data = broker.replicaStatus.filter { $0.id.topic == GroupMember.topic }
        let ends = Dictionary(uniqueKeysWithValues: data.map { ($0.id.partition, $0.endOffset.rawValue) })
        for group in groups {
            if let problem = oracle.unsettled(group.id, ends: ends) { return problem }
        }
        return nil
    }
}

extension GroupProtocol {
    fileprivate mutating func toggle() { self = self == .classic ? .consumer : .classic }
}

// The member slots of a simulated group. A slot runs one process at a time, or two if a replacement starts while the
// old one is paused.

import Basics
import ClientCore

final class MemberSlot {
    var settings: MemberSettings
    /// All processes that there were, the present one last.
    private(set) var processes: [GroupMember] = []
    /// No process is started for now.
    var isVacant = false
    private var startsAt: Int64?
    private let simulator: Simulator

    init(_ simulator: Simulator, settings: MemberSettings) {
        self.simulator = simulator
        self.settings = settings
    }

    var current: GroupMember? { processes.last.flatMap { $0.isOver ? nil : $0 } }

    func start(_ make: (MemberSettings, Int) -> GroupMember) {
        startsAt = nil
        let process = make(settings, processes.count + 1)
        processes.append(process)
        process.start()
    }

    /// Has a process come up some time after the last one ended.
    func supervise(_ make: (MemberSettings, Int) -> GroupMember) {
        guard !isVacant, current == nil else { return }
        guard let startsAt else {
            let slow = simulator.chance(30) ? 12_000_000 : 2_000_000
            startsAt = simulator.now + 100_000_000 + simulator.delay(upTo: slow)
            return
        }
        if startsAt <= simulator.now { start(make) }
    }
}

/// The members of one group.
final class SimulatedGroup {
    let id: String
    let slots: [MemberSlot]
    /// Members of both protocols come and go.
    let isMixed: Bool

    init(_ simulator: Simulator, id: String) {
        self.id = id
        let lists: [[ClassicAssignor]] = [[.range], [.roundRobin], [.cooperativeSticky], [.range, .cooperativeSticky]]
        let assignors = lists[simulator.number(in: 0...3)]
        let kind = simulator.number(in: 0...4)
        let isMixed = kind == 4
        self.isMixed = isMixed
        let hasStatic = simulator.chance(50)
        slots = (0..<simulator.number(in: 2...4)).map { number in
            let usesNew = isMixed ? simulator.chance(50) : kind >= 2
            return MemberSlot(
                simulator,
                settings: MemberSettings(
                    group: id, name: "\(id).\(number)", groupProtocol: usesNew ? .consumer : .classic,
                    assignors: assignors, instanceId: hasStatic && simulator.chance(60) ? "\(id)-s\(number)" : nil,
                    maxProcessingTime: simulator.chance(20) ? 1_500_000 : 50_000))
        }
    }

    var processes: [GroupMember] { slots.flatMap(\.processes) }

    /// All past member identities, oldest first within each slot.
    var pastIdentities: [(group: String, identity: MemberIdentity, isClassic: Bool)] {
        processes.flatMap { process in
            process.identities.map { (id, $0, process.settings.groupProtocol == .classic) }
        }
    }
}

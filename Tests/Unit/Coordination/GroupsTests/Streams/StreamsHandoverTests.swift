// Task handovers in a streams group whose members miss responses, report outdated tasks or change their process.

import Basics
import Groups
import KafkaProtocol
import Testing

@Suite struct StreamsHandoverTests {
    private static let stateful = Heartbeat.Topology {
        $0.subtopologies = [.subtopology("0", reads: ["t"], changelogs: ["c"])]
    }

    private let coordinator = TestCoordinator.streams(["t": 1, "c": 1]) { $0.streams.standbyCount = 1 }
    private let active: Tasks = [TaskId("0", partition: 0): .active]
    private let standby: Tasks = [TaskId("0", partition: 0): .standby]

    /// The static member `a` runs the only task in epoch 2, and `b` has its standby in epoch 3.
    init() throws {
        try #require(try join("a", instance: "i").tasks == active)
        try #require(try join("b").tasks == standby)
    }

    private func join(_ member: String, instance: String? = nil, process: String? = nil) throws
        -> StreamsGroupHeartbeatResponse
    {
        var request = Heartbeat(member, 0, topology: Self.stateful, instance: instance)
        request.processId = process ?? request.processId
        return try coordinator.send(request).response
    }

    private func report(_ member: String, _ epoch: Int32, _ owned: Tasks) throws -> StreamsGroupHeartbeatResponse {
        try coordinator.send(Heartbeat(member, epoch, owned: owned)).response
    }

    private func pause() { coordinator.configure("g", GroupSettings.pauseKey, "-1") }

    @Test func `a member that missed a promotion keeps the task until it closes its standby`() throws {
        try coordinator.send(Heartbeat("a", -1))
        #expect(try report("b", 3, standby).tasks == active)
        pause()
        for epoch: Int32 in [3, 3, 4] {
            let response = try report("b", epoch, standby)
            #expect(response.memberEpoch == 4 && response.tasks == [:])
        }
        #expect(try report("b", 4, [:]).memberEpoch == 5)
    }

    @Test func `a member that misses several epochs is not fenced`() throws {
        for epoch: Int32 in 4...6 {
            #expect(try join("new-\(epoch)").errorCode == .none)
            #expect(try report("a", 2, active).memberEpoch == epoch)
        }
        #expect(try coordinator.reloaded().send(Heartbeat("a", 2, owned: active)).response.memberEpoch == 6)
    }

    @Test func `a member that misses every response is removed at its rebalance timeout`() throws {
        #expect(try report("a", 2, active).memberEpoch == 3)
        pause()
        for _ in 0..<3 {
            #expect(try report("a", 2, active).tasks == [:])
            coordinator.advance(.seconds(11))
        }
        #expect(try report("a", 2, active).errorCode == .unknownMemberId)
    }

    @Test func `a delayed heartbeat does not invalidate the epoch that its retry received`() throws {
        #expect(try report("a", 2, active).memberEpoch == 3)
        try coordinator.send(Heartbeat("b", -1))
        #expect(try report("a", 2, active).memberEpoch == 4)
        #expect(try report("a", 3, active).memberEpoch == 4)
    }

    @Test func `a member that omits its tasks is not fenced because a delayed heartbeat advanced its epoch`() throws {
        try coordinator.send(Heartbeat("a", -1))
        #expect(try report("b", 3, standby).memberEpoch == 4)
        let response = try coordinator.send(Heartbeat("b", 3)).response
        #expect(response.memberEpoch == 4 && response.tasks == active)
    }

    @Test func `a member that omits its tasks is fenced if a delayed heartbeat released one`() throws {
        pause()
        #expect(try report("a", 2, [:]).memberEpoch == 4)
        #expect(try coordinator.send(Heartbeat("a", 2)).response.errorCode == .fencedMemberEpoch)
        #expect(try coordinator.reloaded().send(Heartbeat("a", 2)).response.errorCode == .fencedMemberEpoch)
    }

    @Test func `a delayed heartbeat does not release a task that the member has opened since`() throws {
        try coordinator.send(Heartbeat("a", -1))
        #expect(try report("b", 3, [:]).tasks == active)
        #expect(try report("b", 4, active).errorCode == .none)
        pause()
        #expect(try report("b", 3, [:]).memberEpoch == 4)
        #expect(coordinator.commit(5, member: "b", generation: 4) == .none)
        #expect(try report("b", 4, active).tasks == [:])
    }

    @Test func `a heartbeat from before a member's removal is fenced after it has rejoined`() throws {
        try coordinator.send(Heartbeat("a", -1))
        #expect(try join("a").memberEpoch == 5)
        #expect(try report("a", 2, [:]).errorCode == .fencedMemberEpoch)
    }

    @Test func `a new assignment is repeated until the member reports it`() throws {
        try coordinator.send(Heartbeat("a", -1))
        #expect(try report("b", 3, standby).tasks == active)
        for _ in 0..<2 { #expect(try coordinator.send(Heartbeat("b", 4)).response.tasks == active) }
        #expect(try report("b", 4, active).tasks == nil)
        #expect(try coordinator.send(Heartbeat("b", 4)).response.tasks == nil)
    }

    @Test func `an assignment that a delayed join received is repeated`() throws {
        try coordinator.send(Heartbeat("a", -1))
        #expect(try join("b").tasks == active)
        #expect(try coordinator.send(Heartbeat("b", 4)).response.tasks == active)
        #expect(try report("b", 4, active).tasks == nil)
    }

    @Test func `a delayed join does not repeat an assignment that the member has reported`() throws {
        #expect(try report("b", 3, standby).tasks == nil)
        #expect(try join("b").tasks == standby)
        #expect(try coordinator.send(Heartbeat("b", 3)).response.tasks == nil)
    }

    @Test func `a delayed join does not acknowledge an assignment`() throws {
        try coordinator.send(Heartbeat("a", -1))
        #expect(try report("b", 3, standby).tasks == active)
        #expect(try join("b").tasks == active)
        #expect(try coordinator.send(Heartbeat("b", 4)).response.tasks == active)
    }

    @Test func `an empty assignment that a delayed join received is repeated`() throws {
        pause()
        #expect(try join("b").tasks == [:])
        #expect(try coordinator.send(Heartbeat("b", 4)).response.tasks == [:])
    }

    @Test func `a new coordinator repeats the assignment once`() throws {
        try coordinator.send(Heartbeat("a", -1))
        #expect(try report("b", 3, standby).tasks == active)
        let successor = coordinator.reloaded()
        #expect(try successor.send(Heartbeat("b", 4)).response.tasks == active)
        #expect(try successor.send(Heartbeat("b", 4)).response.tasks == nil)
    }

    @Test func `a member that opens a task after its revocation cannot commit for it`() throws {
        // The member has received the task, but reports none because it has yet to open it.
        pause()
        #expect(try report("a", 2, [:]).memberEpoch == 4)
        #expect(coordinator.commit(5, member: "a", generation: 4) == .staleMemberEpoch)
        #expect(coordinator.fetch() == "-1")
    }

    @Test func `a member commits for a task that it is revoking, but not for a standby`() throws {
        #expect(coordinator.commit(5, member: "b", generation: 3) == .staleMemberEpoch)
        pause()
        #expect(try report("a", 2, active).tasks == [:])
        #expect(coordinator.commit(5, member: "a", generation: 2) == .none)
    }

    @Test func `a static member keeps its tasks in a new process`() throws {
        try coordinator.send(Heartbeat("a", -2, instance: "i"))
        #expect(try join("a2", instance: "i").tasks == active)
    }

    @Test func `a static member does not inherit a task that its new process already has`() throws {
        try coordinator.send(Heartbeat("a", -2, instance: "i"))
        #expect(try join("a2", instance: "i", process: "process-b").tasks == [:])
        #expect(try report("b", 3, standby).tasks == active)
    }
}

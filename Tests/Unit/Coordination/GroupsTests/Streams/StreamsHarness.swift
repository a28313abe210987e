// Coordinator helpers and topologies for streams group tests.

import Basics
import ClusterImage
import CoordinatorKit
import Groups
import KafkaProtocol

typealias Heartbeat = StreamsGroupHeartbeatRequest

extension Heartbeat.Topology {
    /// One subtopology without state that reads `t`.
    static let plain = Heartbeat.Topology { $0.subtopologies = [.part("0", reads: ["t"])] }

    /// A word count: `t` is repartitioned into `r`, whose consumer keeps its state in `c`.
    static let counts = Heartbeat.Topology {
        $0.subtopologies = [
            .part("0", reads: ["t"], writes: ["r"]), .part("1", repartitions: ["r": 0], changelogs: ["c"]),
        ]
    }
}

extension Heartbeat.Subtopology {
    /// With `isJoin` all topics that it reads are one copartition group.
    static func part(
        _ id: String, reads: [String] = [], repartitions: KeyValuePairs<String, Int32> = [:], writes: [String] = [],
        changelogs: [String] = [], isJoin: Bool = false
    ) -> Heartbeat.Subtopology {
        Heartbeat.Subtopology {
            $0.subtopologyId = id
            $0.sourceTopics = reads
            $0.repartitionSinkTopics = writes
            $0.repartitionSourceTopics = repartitions.map { name, count in
                .init {
                    $0.name = name
                    $0.partitions = count
                }
            }
            $0.stateChangelogTopics = changelogs.map { name in .init { $0.name = name } }
            guard isJoin else { return }
            $0.copartitionGroups = [
                .init {
                    $0.sourceTopics = reads.indices.map { Int16(clamping: $0) }
                    $0.repartitionSourceTopics = repartitions.indices.map { Int16(clamping: $0) }
                }
            ]
        }
    }
}

extension Heartbeat {
    /// A heartbeat to the group `g`. A member that joins is a process of its own.
    init(_ member: String, _ epoch: Int32, owned: Tasks? = nil, topology: Topology = .plain, instance: String? = nil) {
        self.init()
        groupId = "g"
        memberId = member
        memberEpoch = epoch
        instanceId = instance
        if epoch == 0 {
            rebalanceTimeoutMs = 30_000
            self.topology = topology
            processId = "process-\(member)"
        }
        guard let owned = epoch == 0 ? [:] : owned else { return }
        activeTasks = owned.listed(.active)
        standbyTasks = owned.listed(.standby)
        warmupTasks = owned.listed(.warmup)
    }
}

extension StreamsGroupHeartbeatResponse {
    var tasks: Tasks? { activeTasks.map { Tasks(active: $0, standby: standbyTasks ?? [], warmup: warmupTasks ?? []) } }
    var details: [String] { (status ?? []).map(\.statusDetail) }
}

extension Tasks {
    /// Such as `0_0 1_2, standby 1_0`.
    var text: String {
        let parts = TaskRole.allCases.compactMap { role -> String? in
            let names = filter { $0.value == role }.keys.sorted().map { "\($0.subtopology)_\($0.partition)" }
            return names.isEmpty ? nil : ((role == .active ? [] : [role.rawValue]) + names).joined(separator: " ")
        }
        return parts.isEmpty ? "nothing" : parts.joined(separator: ", ")
    }
}

extension TestCoordinator {
    /// A coordinator that assigns at once, with these topics and their numbers of partitions.
    static func streams(_ topics: KeyValuePairs<String, Int32>, _ change: (inout GroupSettings) -> Void = { _ in })
        -> TestCoordinator
    {
        let coordinator = TestCoordinator(topics: []) {
            $0.streams.initialRebalanceDelay = .zero
            $0.streams.assignmentInterval = .zero
            change(&$0)
        }
        for (name, count) in topics { coordinator.createTopic(name, count) }
        return coordinator
    }

    /// Lets the core decide, and returns its reply.
    func ask<Reply>(_ decide: (inout GroupCoordinator, ReplyToken<Reply>, Moment) -> GroupResult) throws -> Reply {
        let token = ReplyToken<Reply>(token())
        let result = decide(&core, token, moment)
        apply(result)
        guard let reply = result.reply(to: token) else { throw MissingResponse() }
        return reply
    }

    private struct MissingResponse: Error {}

    @discardableResult
    func send(_ request: Heartbeat, by client: GroupClient? = nil) throws -> StreamsHeartbeatReply {
        let client = client ?? self.client(1)
        return try ask { $0.streamsGroupHeartbeat(request, client: client, token: $1, moment: $2) }
    }

    func describeStreams(_ groupId: String = "g", inWords: Bool = false) throws
        -> StreamsGroupDescribeResponse.DescribedGroup
    {
        try ask { core, token, _ in core.describeStreamsGroup(groupId, wantsTopologyDescription: inWords, token: token)
        }
    }

    func changeImage(_ change: (inout ClusterImage) -> Void) {
        var image = core.image
        change(&image)
        apply(core.applyImage(image, moment: moment))
    }

    func createTopic(_ name: String, _ count: Int32, id: Uuid? = nil) {
        changeImage {
            ConsumerHarness.add(id ?? Uuid(high: 7, low: UInt64($0.endOffset.rawValue)), name, count, to: &$0)
        }
    }

    /// Sets or removes a group setting.
    func configure(_ groupId: String, _ key: String, _ value: String?) {
        let record = ConfigRecord {
            $0.resourceType = 32
            $0.resourceName = groupId
            $0.name = key
            $0.value = value
        }
        changeImage { $0.replay(.config(record), at: $0.endOffset) }
    }
}

// Coordinator helpers and topologies for streams group tests.

import Basics
import ClusterImage
import CoordinatorKit
import Groups
import KafkaProtocol

typealias Heartbeat = StreamsGroupHeartbeatRequest

extension Heartbeat.Topology {
    /// A single stateless subtopology that reads `t`.
    static let stateless = Heartbeat.Topology { $0.subtopologies = [.subtopology("0", reads: ["t"])] }

    /// A word count topology with the source topic `t`, the repartition topic `r` and the changelog topic `c`.
    static let wordCount = Heartbeat.Topology {
        $0.subtopologies = [
            .subtopology("0", reads: ["t"], writes: ["r"]),
            .subtopology("1", repartitions: ["r": 0], changelogs: ["c"]),
        ]
    }
}

extension Heartbeat.Subtopology {
    /// Builds a subtopology. If `isJoin` is set, all its input topics form one copartition group.
    static func subtopology(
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
    /// Creates a heartbeat for the group `g`. Each joining member gets its own process ID.
    init(
        _ member: String, _ epoch: Int32, owned: Tasks? = nil, topology: Topology = .stateless, instance: String? = nil
    ) {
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
        activeTasks = owned.taskList(.active)
        standbyTasks = owned.taskList(.standby)
        warmupTasks = owned.taskList(.warmup)
    }
}

extension StreamsGroupHeartbeatResponse {
    var tasks: Tasks? { activeTasks.map { Tasks(active: $0, standby: standbyTasks ?? [], warmup: warmupTasks ?? []) } }
    var details: [String] { (status ?? []).map(\.statusDetail) }
}

extension Tasks {
    /// The tasks formatted as text, such as `0_0 1_2, standby 1_0`.
    var text: String {
        let parts = TaskRole.allCases.compactMap { role -> String? in
            let names = filter { $0.value == role }.keys.sorted().map { "\($0.subtopology)_\($0.partition)" }
            return names.isEmpty ? nil : ((role == .active ? [] : [role.rawValue]) + names).joined(separator: " ")
        }
        return parts.isEmpty ? "nothing" : parts.joined(separator: ", ")
    }
}

extension TestCoordinator {
    /// Creates a coordinator with no assignment delays. `topics` maps topic names to partition counts.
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

    /// Runs an operation on the coordinator, applies its result and returns the reply.
    func perform<Reply>(_ operation: (inout GroupCoordinator, ReplyToken<Reply>, Moment) -> GroupResult) throws -> Reply
    {
        let token = ReplyToken<Reply>(token())
        let result = operation(&core, token, moment)
        apply(result)
        guard let reply = result.reply(to: token) else { throw MissingResponse() }
        return reply
    }

    private struct MissingResponse: Error {}

    @discardableResult
    func send(_ request: Heartbeat, by client: GroupClient? = nil) throws -> StreamsHeartbeatReply {
        let client = client ?? self.client(1)
        return try perform { $0.streamsGroupHeartbeat(request, client: client, token: $1, moment: $2) }
    }

    func describeStreams(_ groupId: String = "g", includeTopologyDescription: Bool = false) throws
        -> StreamsGroupDescribeResponse.DescribedGroup
    {
        try perform { core, token, _ in
            core.describeStreamsGroup(groupId, wantsTopologyDescription: includeTopologyDescription, token: token)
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

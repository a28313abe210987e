// Tests reassignment plans: minimal moves, in-sync leaders, rack awareness, and the reporting of partitions that cannot
// move.

import Basics
import ClientCore
import Environment
import KafkaProtocol
import Testing

@Suite struct ReplicaPlanTests {
    private func node(_ id: Int32, rack: String? = nil, fenced: Bool = false) -> NodeInfo {
        NodeInfo(
            broker: BrokerInfo(id: NodeId(id), address: SocketAddress(host: "h", port: 1), rack: rack), isFenced: fenced
        )
    }

    private func topic(_ replicas: [[Int32]], inSync: [[Int32]]? = nil) -> TopicInfo {
        let partitions = replicas.enumerated().map { index, ids in
            PartitionInfo(
                partition: Int32(index), leader: NodeId(ids[0]), leaderEpoch: LeaderEpoch(0),
                replicas: ids.map(NodeId.init), inSync: (inSync?[index] ?? ids).map(NodeId.init), offline: [])
        }
        return TopicInfo(name: "t", id: .zero, error: .none, isInternal: false, partitions: partitions)
    }

    private func ids(_ move: PlannedReassignment?) -> [Int32]? { move?.to.map(\.rawValue) }

    @Test func `a drained broker becomes the last replica, and leaders are spread`() {
        var plan = ReassignmentPlan([topic([[1, 2, 3], [1, 2, 3], [2, 1, 3]])], nodes: [node(1), node(2), node(3)])
        plan.moveLeaders(from: NodeId(1))
        #expect(plan.moves.map { $0.to.map(\.rawValue) } == [[3, 2, 1], [2, 3, 1]])
        #expect(plan.moves.allSatisfy { !$0.copiesData } && plan.unassignable.isEmpty)
    }

    @Test func `only a live in-sync replica is chosen as leader`() {
        let topics = [topic([[1, 2, 3], [1, 2], [1]], inSync: [[1, 3], [1], [1]])]
        var plan = ReassignmentPlan(topics, nodes: [node(1), node(2), node(3)])
        plan.moveLeaders(from: NodeId(1))
        #expect(plan.moves.map { $0.to.map(\.rawValue) } == [[3, 2, 1]])
        #expect(plan.unassignable.map(\.partition.partition) == [1, 2])
    }

    @Test func `replicas go to the brokers that have the fewest, and others stay`() {
        var plan = ReassignmentPlan([topic([[1, 2], [2, 1], [1, 4]])], nodes: [node(1), node(2), node(3), node(4)])
        plan.moveReplicas(from: NodeId(1))
        #expect(plan.moves.map { $0.to.map(\.rawValue) } == [[2, 3], [2, 3], [4, 2]])
        #expect(plan.moves.allSatisfy { move in move.copiesData && !move.to.contains(NodeId(1)) })
    }

    @Test func `partitions that move as a whole get different leaders`() {
        var plan = ReassignmentPlan(
            [topic([[1, 2], [2, 1], [1, 2], [2, 1]])], nodes: [node(1), node(2), node(3), node(4)])
        plan.spread([], on: [NodeId(3), NodeId(4)], replicationFactor: nil)
        #expect(plan.moves.map { $0.to.map(\.rawValue) } == [[3, 4], [4, 3], [3, 4], [4, 3]])
    }

    @Test func `lowering the replication factor keeps live in-sync replicas`() {
        let topics = [topic([[1, 2, 3], [2, 3, 1], [3, 1, 2]], inSync: [[2, 3], [3], [3]])]
        var plan = ReassignmentPlan(topics, nodes: [node(1, fenced: true), node(2), node(3)])
        plan.spread([], on: [NodeId(1), NodeId(2), NodeId(3)], replicationFactor: 1)
        #expect(plan.moves.map { $0.to.map(\.rawValue) } == [[2], [3], [3]])
        plan = ReassignmentPlan(topics, nodes: [node(1, fenced: true), node(2), node(3)])
        plan.spread([], on: [NodeId(1), NodeId(2), NodeId(3)], replicationFactor: 2)
        #expect(plan.moves.map { $0.to.map(\.rawValue) } == [[2, 3], [2, 3], [3, 2]])
    }

    @Test func `a new replica goes to another rack if there is one`() {
        let nodes = [node(1, rack: "a"), node(2, rack: "b"), node(3, rack: "b"), node(4, rack: "a")]
        var plan = ReassignmentPlan([topic([[1, 2]])], nodes: nodes)
        plan.moveReplicas(from: NodeId(1))
        #expect(ids(plan.moves.first) == [2, 4])
    }

    @Test func `an unmovable partition is reported, and fenced brokers get no replicas`() {
        var plan = ReassignmentPlan([topic([[1, 2, 3]])], nodes: [node(1), node(2), node(3), node(4, fenced: true)])
        plan.moveReplicas(from: NodeId(1))
        #expect(plan.moves.isEmpty && plan.unassignable.count == 1)
    }

    /// A reassignment of partition 0 that is not complete.
    private func ongoing(_ replicas: [Int32], adding: [Int32], removing: [Int32]) -> OngoingReassignment {
        OngoingReassignment(
            partition: TopicPartition("t", 0), replicas: replicas.map(NodeId.init), adding: adding.map(NodeId.init),
            removing: removing.map(NodeId.init))
    }

    @Test func `a repeated plan waits for its ongoing reassignments`() {
        let move = ongoing([2, 3, 5, 4], adding: [5], removing: [4])
        let nodes = [node(1), node(2), node(3), node(4), node(5)]
        var plan = ReassignmentPlan([topic([[2, 3, 5, 4]], inSync: [[2, 3, 4]])], nodes: nodes, ongoing: [move])
        plan.moveReplicas(from: NodeId(4))
        #expect(plan.moves.isEmpty && plan.unassignable.isEmpty)
        #expect(plan.pending.map { $0.to.map(\.rawValue) } == [[2, 3, 5]])
        // A reassignment away from another broker is in progress, so its target replica count applies.
        var other = ReassignmentPlan([topic([[2, 3, 5, 4]], inSync: [[2, 3, 4]])], nodes: nodes, ongoing: [move])
        other.moveReplicas(from: NodeId(3))
        #expect(ids(other.moves.first) == [2, 5, 1] && other.pending.isEmpty)
    }

    @Test func `a partition already moving off the broker needs no leader change`() {
        let move = ongoing([5, 4], adding: [5], removing: [4])
        var plan = ReassignmentPlan([topic([[4]])], nodes: [node(4), node(5)], ongoing: [move])
        plan.moveLeaders(from: NodeId(4))
        #expect(plan.moves.isEmpty && plan.unassignable.isEmpty)
        #expect(plan.pending.map(\.from) == [[NodeId(4)]] && plan.pending.map(\.to) == [[NodeId(5)]])
    }

    @Test func `a broker that is cordoned gets nothing`() {
        var plan = ReassignmentPlan(
            [topic([[1, 2]])], nodes: [node(1), node(2), node(3), node(4)], cordoned: [NodeId(3)])
        plan.moveReplicas(from: NodeId(1))
        #expect(ids(plan.moves.first) == [2, 4])
    }

    @Test func `a non-preferred leader is moved by an election`() {
        var info = topic([[2, 1]])
        info.partitions[0].leader = NodeId(1)
        var plan = ReassignmentPlan([info], nodes: [node(1), node(2)])
        plan.moveLeaders(from: NodeId(1))
        #expect(plan.moves.isEmpty && plan.pending.map(\.partition) == [TopicPartition("t", 0)])
    }

    @Test func `invalid explicit assignments are rejected`() {
        var plan = ReassignmentPlan([topic([[1], [1], [1]])], nodes: [node(1), node(2)])
        for (number, replicas) in [(0, [9]), (1, [2, 2]), (2, [2]), (2, [1]), (3, [1])] as [(Int32, [Int32])] {
            plan.assign(TopicPartition("t", number), to: replicas.map(NodeId.init))
        }
        #expect(plan.moves.map(\.partition.partition) == [2])
        #expect(plan.unassignable.map(\.partition.partition) == [0, 1, 2, 3])
    }

    @Test func `a spread changes the number of replicas`() {
        var plan = ReassignmentPlan([topic([[1, 2, 3]])], nodes: [node(1), node(2), node(3)])
        plan.spread(["t"], on: [NodeId(2), NodeId(3)], replicationFactor: 1)
        #expect(ids(plan.moves.first) == [2])
        var same = ReassignmentPlan([topic([[1, 2, 3]])], nodes: [node(1), node(2), node(3)])
        same.spread([], on: [NodeId(1), NodeId(2), NodeId(3)], replicationFactor: nil)
        #expect(same.moves.isEmpty)
    }
}

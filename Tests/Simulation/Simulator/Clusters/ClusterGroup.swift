// The consumer group of the cluster scenario. Its members read the first topic and crash, leave and rejoin, while
// coordinator brokers are killed and partitioned.
//
// `CommitOracle` checks invariant I14: no member starts beyond the contiguously delivered prefix, or below a commit
// that was acknowledged before it fetched its offsets. Commits therefore survive coordinator failover and never
// regress.

import Basics
import Bytes
import ClientCore
import Environment
import Records

/// Tracks a group's deliveries and acknowledged commits.
final class CommitOracle {
    /// The maximum age of a response on arrival. Requests time out sooner.
    private static let maxResponseAge: Int64 = 5_000_000_000

    private let oracle: ClusterOracle
    private var delivered: [TopicPartition: (seen: Set<Int64>, prefix: Int64)] = [:]
    /// Acknowledged commits per partition, in ascending order.
    private var acknowledgedCommits: [TopicPartition: [(at: Int64, offset: Int64)]] = [:]

    init(_ oracle: ClusterOracle) { self.oracle = oracle }

    /// How much of a partition was delivered without a gap, but for what may have been deleted.
    func prefix(_ partition: TopicPartition) -> Int64 {
        var (seen, prefix) = delivered[partition] ?? ([], 0)
        let bound = oracle.deletions.bound(partition)
        if prefix < bound {
            seen = seen.filter { $0 >= bound }
            prefix = bound
        }
        while seen.remove(prefix) != nil { prefix += 1 }
        delivered[partition] = (seen, prefix)
        return prefix
    }

    func deliver(_ partition: TopicPartition, offsets: Range<Int64>) {
        delivered[partition, default: ([], 0)].seen.formUnion(offsets)
        _ = prefix(partition)
    }

    func commit(_ member: String, partition: TopicPartition, offset: Int64) {
        if offset > prefix(partition) {
            oracle.recordViolation(
                "I14 \(member) was told that \(partition) is committed at \(offset); \(prefix(partition)) was delivered"
            )
        }
        guard acknowledgedCommits[partition]?.last.map({ $0.offset < offset }) ?? true else { return }
        acknowledgedCommits[partition, default: []].append((oracle.simulator.now, offset))
    }

    func begin(_ member: String, partition: TopicPartition, at offset: Int64) {
        if offset > prefix(partition) {
            oracle.recordViolation(
                "I14 \(member) begins \(partition) at \(offset), and \(prefix(partition)) was delivered")
        }
        let horizon = oracle.simulator.now - CommitOracle.maxResponseAge
        if let known = acknowledgedCommits[partition]?.last(where: { $0.at <= horizon }), known.offset > offset {
            oracle.recordViolation(
                "I14 \(member) begins \(partition) at \(offset), and \(known.offset) was committed long ago")
        }
    }
}

/// One process of a member.
private final class ClusterMember: ClusterClientProcess {
    private(set) var isOver = false
    private let internet: VirtualInternet
    private let commits: CommitOracle
    private lazy var consumer = GroupConsumer(client, settings: settings)
    private let groupProtocol: GroupProtocol
    private let assignors: [ClassicAssignor]

    init(
        _ name: String, internet: VirtualInternet, oracle: ClusterOracle, commits: CommitOracle,
        bootstrap: [SocketAddress], groupProtocol: GroupProtocol, assignors: [ClassicAssignor]
    ) {
        self.internet = internet
        self.commits = commits
        self.groupProtocol = groupProtocol
        self.assignors = assignors
        super.init(name, oracle.simulator, internet, oracle, bootstrap)
    }

    private var settings: GroupConsumerSettings {
        var settings = GroupConsumerSettings(group: ClusterGroup.id, topics: [ClusterGroup.topic])
        settings.groupProtocol = groupProtocol
        settings.assignors = assignors
        settings.sessionTimeout = .seconds(6)
        settings.heartbeatInterval = .milliseconds(1500)
        settings.rebalanceTimeout = .seconds(8)
        settings.commitInterval = .milliseconds(700)
        settings.reset = .earliest
        settings.fetch.fetchWait = .milliseconds(500)
        settings.fetch.outOfRange = .nearest
        return settings
    }

    func start() {
        consumer.onEvent = { [weak self] event in self?.handle(event) }
        onLoop { self.consumer.start() }
    }

    private func handle(_ event: GroupConsumer.Event) {
        guard !isOver else { return }
        switch event {
        case .records(let records):
            let loop = client.loop
            _ = loop.schedule(at: loop.now + .nanoseconds(simulator.delay(upTo: 50_000))) { [self] in
                guard !isOver else { return }
                commits.deliver(records.partition, offsets: records.from.rawValue..<records.next.rawValue)
                consumer.release(records)
            }
        case .end, .reset, .assigning, .revoking: break
        case .assigned(let begun):
            simulator.addTrace("\(name) reads \(begun.map { "\($0.partition)@\($0.offset)" })")
            for entry in begun { commits.begin(name, partition: entry.partition, at: entry.offset.rawValue) }
        case .revoked(let partitions, let isLost):
            simulator.addTrace("\(name) \(isLost ? "lost" : "gave up") \(partitions)")
        case .committed(let offsets):
            for (partition, offset) in offsets.sorted(by: { $0.key < $1.key }) {
                commits.commit(name, partition: partition, offset: offset.rawValue)
            }
        case .commitFailed(let error): simulator.addTrace("\(name) commit: \(error)")
        case .failed(let error):
            simulator.addTrace("\(name) failed: \(error)")
            if case .timedOut = error {} else { oracle.recordViolation("\(name) failed: \(error)") }
            crash()
        }
    }

    /// Exits without leaving the group.
    func crash() {
        guard !isOver else { return }
        simulator.addTrace("\(name) ends")
        isOver = true
        lifetime.isAlive = false
        internet.died(lifetime)
    }

    /// Leaves the group gracefully.
    func leave() {
        guard !isOver else { return }
        simulator.addTrace("\(name) leaves")
        isOver = true
        onLoop {
            self.consumer.close(deadline: self.client.loop.now + .seconds(5)) { _ in
                self.onLoop {
                    self.lifetime.isAlive = false
                    self.internet.died(self.lifetime)
                }
            }
        }
    }
}

/// Starts, stops and restarts the group's members.
final class ClusterGroup {
    static let id = "g"
    /// The first topic, which is never deleted.
    static let topic = "t0"

    private let internet: VirtualInternet
    private let oracle: ClusterOracle
    private let bootstrap: [SocketAddress]
    private let commits: CommitOracle
    private let groupProtocol: GroupProtocol
    private let assignors: [ClassicAssignor]
    private var members: [ClusterMember?]
    private var startsAt: [Int64]
    private var number = 0

    init(_ internet: VirtualInternet, oracle: ClusterOracle, bootstrap: [SocketAddress]) {
        let simulator = oracle.simulator
        self.internet = internet
        self.oracle = oracle
        self.bootstrap = bootstrap
        commits = CommitOracle(oracle)
        groupProtocol = simulator.chance(50) ? .consumer : .classic
        assignors = simulator.chance(50) ? [.range] : [.cooperativeSticky]
        let memberCount = simulator.number(in: 1...3)
        members = Array(repeating: nil, count: memberCount)
        startsAt = (0..<memberCount).map { _ in simulator.delay(upTo: 3_000_000) }
    }

    /// Schedules the members' starts, once the topic exists.
    func open() { startsAt = startsAt.map { $0 + oracle.simulator.now } }

    /// Restarts members that have exited.
    func maintain() {
        let simulator = oracle.simulator
        for index in members.indices {
            if let member = members[index], member.isOver {
                members[index] = nil
                startsAt[index] = simulator.now + 100_000_000 + simulator.delay(upTo: 4_000_000)
            }
            guard members[index] == nil, startsAt[index] <= simulator.now else { continue }
            number += 1
            let member = ClusterMember(
                "m\(number)", internet: internet, oracle: oracle, commits: commits, bootstrap: bootstrap,
                groupProtocol: groupProtocol, assignors: assignors)
            simulator.addTrace("m\(number) starts, \(groupProtocol.rawValue)")
            members[index] = member
            member.start()
        }
    }

    func disturb() {
        let simulator = oracle.simulator
        let member = members[simulator.number(in: 0...members.count - 1)]
        if simulator.chance(50) { member?.crash() } else { member?.leave() }
    }

    /// What is still to be delivered or committed, of partitions that end at `ends`; nil if nothing is.
    func unsettled(_ ends: [TopicPartition: Int64], committed: [TopicPartition: Int64]) -> String? {
        for (partition, end) in ends.sorted(by: { $0.key < $1.key }) where partition.topic == ClusterGroup.topic {
            if commits.prefix(partition) < end {
                return "\(partition) is delivered up to \(commits.prefix(partition)) of \(end)"
            }
            // A late transaction marker may have extended the log.
            let expected = end...commits.prefix(partition)
            if !expected.contains(committed[partition] ?? 0), oracle.deletions.bound(partition) < end {
                return "\(partition) is committed at \(committed[partition] ?? -1) of \(end)"
            }
        }
        return nil
    }
}

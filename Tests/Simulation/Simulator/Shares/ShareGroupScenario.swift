// Simulates the group coordinator and share coordinator of one share group. Members join, consume, go silent and leave;
// topics grow and are recreated; an operator resets and deletes offsets. Coordinators crash between any two steps, even
// mid-write, and share state calls are delayed, duplicated or lost. Invariants:
//
// 1. A member that sends its heartbeats stays in the group, and its epoch never falls.
// 2. Each partition that a member gets has a state.
// 3. Only an operator's reset rewinds a partition, and only once.
// 4. Partitions that are added to a known topic begin with their first record.
// 5. After the faults, every partition is assigned and the group stabilizes.
// 6. During a reset, no member causes those partitions to be initialized at another offset.

import Basics
import ClusterImage
import CoordinatorKit
import Groups
import KafkaProtocol
import Records
import ShareGroups

package final class ShareGroupScenario {
    struct Member {
        let name: String
        var topics: [String]
        var epoch: Int32 = 0
        var assigned: [Uuid: [Int32]] = [:]
        /// When the coordinator has last accepted a heartbeat.
        var lastHeartbeat: Instant
        /// Heartbeats without a response since the last one with it. After them the member names its topics again.
        var lostCount = 0
        var silentUntil = Instant(nanoseconds: 0)
    }

    static let group = "workers"
    static let names = ["a", "b"]
    static let sessionTimeout = Duration.seconds(45)

    var random: SeededRandom
    var now = Instant(nanoseconds: 1_000_000_000)
    var image = ClusterImage(clusterId: "c")
    var coordinator: PartitionCoordinator<GroupCoordinator>
    /// The coordinator's node. Only the calling node receives the results of share state calls.
    var node = 0
    /// How many coordinators have read the log.
    var loadCount = 0
    /// What is committed in the log of the group.
    var log: [PlainRecord] = []
    var states = ShareStateCoordinator(ShareStateSettings())
    var members: [Member] = []
    /// Share state operations in flight.
    var operations: [SimulatedStateOperation] = []
    /// Topics that the group knows, and partitions that were added to them.
    var known: Set<Uuid> = []
    var added: Set<SharePartitionKey> = []
    /// Partitions whose start offset must be kept, because members advanced it or a reset was acknowledged.
    var placed: Set<SharePartitionKey> = []
    /// Resets that have set all their partitions, and of whose success the operator has heard.
    var resetCount = 0
    var hasFaults = true
    /// The coordinator receives no metadata updates.
    private var missesMetadata = false
    private(set) var violations: [String] = []
    private var tokens: UInt64 = 0
    private var topicCount: UInt64 = 0
    private var memberCount = 0
    private var trace: [String] = []
    private var hash: UInt64 = 0

    private init(seed: UInt64) {
        random = SeededRandom(seed: seed)
        coordinator = PartitionCoordinator(
            GroupCoordinator(image: image, settings: GroupSettings()), maxBatchBytes: 1 << 20)
        _ = coordinator.loaded(moment)
    }

    /// Runs the scenario with one seed.
    package static func run(seed: UInt64) -> ProduceAndFetch.SimulationOutcome { runCountingResets(seed: seed).outcome }

    /// Also returns the number of successful resets. Many runs have none, since only an empty group can be reset.
    package static func runCountingResets(seed: UInt64) -> (outcome: ProduceAndFetch.SimulationOutcome, resetCount: Int)
    {
        let scenario = ShareGroupScenario(seed: seed)
        scenario.run()
        let outcome = ProduceAndFetch.SimulationOutcome(
            violations: scenario.violations, trace: scenario.trace, traceHash: scenario.hash,
            events: scenario.trace.count, simulatedSeconds: Double(scenario.now.nanoseconds) / 1e9)
        return (outcome, scenario.resetCount)
    }

    var moment: Moment {
        Moment(now: now, wallClock: Timestamp(milliseconds: 1_700_000_000_000 + now.nanoseconds / 1_000_000))
    }

    func number(in range: ClosedRange<Int>) -> Int { Int.random(in: range, using: &random) }
    func chance(_ percent: Int) -> Bool { hasFaults && number(in: 0...99) < percent }
    func recordViolation(_ text: String) { violations.append(text) }

    func record(_ event: String) {
        let line = "\(now.nanoseconds / 1_000_000) \(event)"
        for byte in line.utf8 { hash = (hash ^ UInt64(byte)) &* 0x100_0000_01b3 }
        trace.append(line)
    }

    func token<Reply>() -> ReplyToken<Reply> {
        tokens += 1
        return ReplyToken(RequestNumber(tokens))
    }

    // MARK: Phases

    private func run() {
        for name in ShareGroupScenario.names { makeTopic(name) }
        if chance(30) { leaveFormerStates() }
        for _ in 0..<number(in: 50...500) {
            step()
            guard violations.isEmpty else { return }
        }
        finish()
    }

    private func step() {
        pass(.milliseconds(Int64(chance(5) ? number(in: 0...40_000) : number(in: 0...800))))
        switch number(in: 0...99) {
        case 0..<45: if let index = anyMember { sendHeartbeat(index) }
        case 45..<75: if !operations.isEmpty { advance(number(in: 0...operations.count - 1)) }
        case 75..<80: if members.count < 5 { join() }
        case 80..<83: if let index = anyMember { leave(index) }
        case 83..<85:
            if let index = anyMember { members[index].silentUntil = now + .seconds(Int64(number(in: 1...90))) }
        case 85..<88: replaceCoordinator()
        case 88..<92: growTopic()
        case 92: deleteTopic()
        case 93..<96: reset()
        case 96..<98: delete(all: false)
        case 98: delete(all: true)
        default: break
        }
    }

    private var anyMember: Int? { members.isEmpty ? nil : number(in: 0...members.count - 1) }

    private func join() {
        memberCount += 1
        let topics = ShareGroupScenario.names.filter { _ in number(in: 0...2) > 0 }
        members.append(Member(name: "m\(memberCount)", topics: topics.isEmpty ? ["a"] : topics, lastHeartbeat: now))
    }

    /// Advances time, expiring sessions and calls.
    func pass(_ duration: Duration) {
        let end = now + duration
        while let due = [coordinator.core.nextDeadline, operations.first?.deadline].compactMap(\.self).min(), due <= end
        {
            now = max(now, due)
            if operations.first?.deadline == due {
                advance(0)
            } else {
                _ = coordinator.tick(moment)
                _ = commit()
            }
        }
        now = end
    }

    // MARK: Topics

    private func makeTopic(_ name: String) {
        topicCount += 1
        let id = Uuid(high: 1, low: topicCount)
        var next = image
        next.replay(
            .topic(
                TopicRecord {
                    $0.name = name
                    $0.topicId = id
                }), at: next.endOffset)
        apply(next)
        addPartitions(number(in: 1...3), to: id)
    }

    private func addPartitions(_ count: Int, to id: Uuid) {
        let first = image.topics[id]?.partitions.count ?? 0
        var next = image
        for index in first..<first + count {
            let partition = Int32(index)
            next.replay(
                .partition(
                    PartitionRecord {
                        $0.partitionId = partition
                        $0.topicId = id
                        $0.replicas = [1]
                        $0.isr = [1]
                        $0.leader = 1
                    }), at: next.endOffset)
            if known.contains(id) { added.insert(key(id, partition: partition)) }
        }
        record("topic \(id) has \(first + count) partitions")
        apply(next)
    }

    private func growTopic() {
        let topic = image.topics.values.filter { $0.partitions.count < 8 }.min { $0.id < $1.id }
        if let topic { addPartitions(1, to: topic.id) }
    }

    /// The topic is made again, with the same name.
    private func deleteTopic() {
        guard let id = image.topicIds["b"] else { return }
        record("topic \(id) is deleted")
        var next = image
        next.replay(.removeTopic(RemoveTopicRecord { $0.topicId = id }), at: next.endOffset)
        // A coordinator that dies meanwhile hears of nothing, and the next one finds the new topic.
        missesMetadata = chance(50)
        apply(next)
        _ = states.removeTopics(moment) { $0 == id }
        makeTopic("b")
        guard missesMetadata else { return }
        missesMetadata = false
        replaceCoordinator()
    }

    private func apply(_ next: ClusterImage) {
        image = next
        guard !missesMetadata else { return }
        _ = coordinator.step(moment) { $0.applyImage(next, moment: moment) }
        _ = commit()
    }

    func key(_ topic: Uuid, partition: Int32) -> SharePartitionKey {
        SharePartitionKey(groupId: ShareGroupScenario.group, topicId: topic, partition: partition)
    }

    /// A former group with this id has left states behind.
    private func leaveFormerStates() {
        for (id, topic) in image.topics.sorted(by: { $0.key < $1.key }) {
            for partition in topic.partitions.keys.sorted() where chance(50) {
                let key = key(id, partition: partition)
                let epoch = Int32(number(in: 1...60))
                _ = states.initialize(
                    key, stateEpoch: epoch, startOffset: 5, topicExists: true, token: token(), moment: moment)
            }
        }
    }

    // MARK: The end

    private func finish() {
        hasFaults = false
        record("the faults stop")
        if members.isEmpty { join() }
        var restingRounds = 0
        for _ in 0..<200 {
            let before = members.map(\.epoch)
            for index in members.indices { sendHeartbeat(index) }
            while !operations.isEmpty { advance(0) }
            guard violations.isEmpty else { return }
            restingRounds = before == members.map(\.epoch) && missing.isEmpty ? restingRounds + 1 : 0
            if restingRounds == 10 { return }
            pass(.milliseconds(1500))
        }
        let names = missing.map(\.description).sorted()
        recordViolation("the group does not come to rest; nobody has \(names), epochs \(members.map(\.epoch))")
    }

    /// Partitions of subscribed topics that no member has.
    private var missing: Set<SharePartitionKey> {
        var all: Set<SharePartitionKey> = []
        for name in Set(members.flatMap(\.topics)) {
            guard let topic = image.topic(named: name) else { continue }
            for partition in topic.partitions.keys { all.insert(key(topic.id, partition: partition)) }
        }
        for member in members {
            for (topic, partitions) in member.assigned { all.subtract(partitions.map { key(topic, partition: $0) }) }
        }
        return all
    }
}

// Simulates a streams group that counts records. Members join, stall, hang, crash and return. Coordinators crash
// between any two steps, even mid-write, and their log is compacted. Responses are lost and commits arrive late. Topics
// are missing, grow and are deleted; an operator pauses the group and changes its standby count. Invariants:
//
// 1. No two members of the group run a task, and no two members of one process have it in any role.
// 2. Each record is counted once: a commit that is accepted begins where the last one has ended.
// 3. A member that sends its heartbeats and revokes its tasks stays in the group, and its epoch never falls.
// 4. A coordinator that reads the log has the group that its predecessor had.
// 5. No member gets a task while the group is paused.
// 6. When the faults end, every task has a member and its standbys, all records are counted, and the group is stable.

import Basics
import Bytes
import ClusterImage
import CoordinatorKit
import Groups
import KafkaProtocol
import Records

package final class StreamsScenario {
    static let group = "counts"
    /// The topic that the tasks of each subtopology read.
    static let inputs = ["0": "words", "1": "repartition"]
    /// The records of each partition.
    static let recordCount: Int64 = 60

    var random: SeededRandom
    var now = Instant(nanoseconds: 1_000_000_000)
    var image = ClusterImage(clusterId: "c")
    var members: [StreamsThread] = []
    /// Topics that the coordinator has asked for.
    var creations: [CreateTopicsRequest.CreatableTopic] = []
    /// Commits of members for tasks that they have revoked since.
    var lateCommits: [(member: StreamsThread, epoch: Int32, task: TaskId)] = []
    var hasFaults = true
    var isPaused = false
    private(set) var coordinator: PartitionCoordinator<GroupCoordinator>
    /// What is committed in the log of the group.
    private var log: [PlainRecord] = []
    private var standbyCount = 0
    private var memberCount = 0
    private var tokens: UInt64 = 0
    private var violations: [String] = []
    private var trace: [String] = []
    private var hash: UInt64 = 0

    private init(seed: UInt64) {
        random = SeededRandom(seed: seed)
        coordinator = PartitionCoordinator(
            GroupCoordinator(image: image, settings: GroupSettings()), maxBatchBytes: 1 << 20)
        _ = coordinator.loaded(moment)
    }

    /// Runs the scenario with one seed.
    package static func run(seed: UInt64) -> ProduceAndFetch.SimulationOutcome {
        let scenario = StreamsScenario(seed: seed)
        if !scenario.chance(20) { scenario.repairTopics() }
        for _ in 0..<scenario.number(in: 50...600) where scenario.violations.isEmpty { scenario.step() }
        if scenario.violations.isEmpty { scenario.finish() }
        return ProduceAndFetch.SimulationOutcome(
            violations: scenario.violations, trace: scenario.trace, traceHash: scenario.hash,
            events: scenario.trace.count, simulatedSeconds: Double(scenario.now.nanoseconds) / 1e9)
    }

    var moment: Moment {
        Moment(now: now, wallClock: Timestamp(milliseconds: 1_700_000_000_000 + now.nanoseconds / 1_000_000))
    }

    func number(in range: ClosedRange<Int>) -> Int { Int.random(in: range, using: &random) }
    func chance(_ percent: Int) -> Bool { hasFaults && number(in: 0...99) < percent }
    func randomProcess() -> String { "p\(number(in: 1...4))" }
    func recordViolation(_ text: String) { violations.append(text) }

    func record(_ event: String) {
        let line = "\(now.nanoseconds / 1_000_000) \(event)"
        for byte in line.utf8 { hash = (hash ^ UInt64(byte)) &* 0x100_0000_01b3 }
        trace.append(line)
    }

    // MARK: Phases

    private func step() {
        pass(.milliseconds(Int64(chance(2) ? number(in: 0...30_000) : number(in: 0...600))))
        let member = members.isEmpty ? nil : members[number(in: 0...members.count - 1)]
        switch number(in: 0...199) {
        case 0..<90: member.map(sendHeartbeat)
        case 90..<120: member.map(revoke)
        case 120..<150: member.map(work)
        case 150..<162: if members.count < 6 { start(process: randomProcess(), instance: nil) }
        case 162..<168: member.map(end)
        case 168..<171: member?.stalledUntil = now + .seconds(Int64(number(in: 1...90)))
        case 171..<177: replaceCoordinator(isClean: true)
        case 177..<185: sendLateCommit()
        case 185..<193: repairTopics()
        case 193: resize("words", to: min(6, partitionCount("words") + 1))
        case 194: deleteChangelog()
        case 195..<197:
            standbyCount = number(in: 0...2)
            configure("streams.num.standby.replicas", value: "\(standbyCount)")
        default: pause(!isPaused && chance(50))
        }
        checkOwners()
    }

    /// Starts a member. Without an instance id it may get a new one.
    func start(process: String, instance: String?) {
        memberCount += 1
        let member = StreamsThread(
            "m\(memberCount)", process: process, instance: instance ?? (chance(30) ? "i\(memberCount)" : nil),
            hangs: chance(10), now: now)
        members.append(member)
        record("\(member.id) starts in \(process)")
    }

    private func pass(_ duration: Duration) {
        let end = now + duration
        while let due = coordinator.core.nextDeadline, due <= end {
            now = max(now, due)
            _ = coordinator.tick(moment)
            _ = commit()
        }
        now = end
    }

    private func checkOwners() {
        let group = coordinator.core.streamsGroup(StreamsScenario.group)
        let known = members.filter { group?.members[$0.id] != nil }
        for (index, member) in known.enumerated() {
            for other in known[..<index] {
                let shared = member.tasks.filter { task, role in
                    other.tasks[task].map { member.process == other.process || role == .active && $0 == .active }
                        ?? false
                }
                if let task = shared.keys.min() { recordViolation("\(member.id) and \(other.id) both have \(task)") }
            }
        }
    }

    private func finish() {
        hasFaults = false
        record("the faults stop")
        pause(false)
        if members.isEmpty { start(process: "p1", instance: nil) }
        for _ in 0..<150 where violations.isEmpty {
            repairTopics()
            for member in members {
                sendHeartbeat(member)
                revoke(member)
                work(member)
                checkOwners()
            }
            if unfinished == nil { return }
            pass(.seconds(2))
        }
        if violations.isEmpty { recordViolation("the group does not come to rest: \(unfinished ?? "")") }
    }

    /// Describes why the group has not converged, or nil if it has.
    private var unfinished: String? {
        guard let group = coordinator.core.streamsGroup(StreamsScenario.group), group.stateName == "Stable",
            Set(group.members.keys) == Set(members.map(\.id))
        else { return "it is not stable with the members that live" }
        let standbys = min(standbyCount, Set(members.map(\.process)).count - 1)
        for subtopology in ["0", "1"] {
            for partition in 0..<partitionCount("words") {
                let task = TaskId(subtopology, partition: Int32(clamping: partition))
                let roles = members.compactMap { $0.tasks[task] }
                guard roles.contains(.active), roles.count == 1 + (subtopology == "1" ? standbys : 0) else {
                    return "\(task) is \(roles)"
                }
                guard committedOffset(of: task) == StreamsScenario.recordCount else {
                    return "\(task) has not counted all"
                }
            }
        }
        return nil
    }

    // MARK: The coordinator

    /// Runs a request on the coordinator. Returns nil if it crashes before committing its records.
    func decide<Reply>(_ body: (inout GroupCoordinator, ReplyToken<Reply>, Moment) -> GroupResult) -> Reply? {
        tokens += 1
        let token = ReplyToken<Reply>(RequestNumber(tokens))
        let moment = moment
        var replies = coordinator.request(token.request, moment: moment) { body(&$0, token, moment) }
        if chance(2) {
            if chance(50) { log += coordinator.takeBatches().flatMap(\.records) }
            replaceCoordinator(isClean: false)
            return nil
        }
        replies += commit()
        return replies.first { $0.request == token.request }?.value()
    }

    private func commit() -> [AddressedReply] {
        coordinator.takeBatches().flatMap { batch in
            log += batch.records
            return coordinator.committed(upTo: batch.number)
        }
    }

    /// Another coordinator reads the log. With `isClean` its predecessor has written all.
    private func replaceCoordinator(isClean: Bool) {
        if chance(60) {
            let last = Dictionary(log.enumerated().map { ($1.key, $0) }) { _, later in later }
            let keepsTombstones = chance(50)
            log = log.enumerated().filter { last[$1.key] == $0 && (keepsTombstones || $1.value != nil) }.map(\.element)
        }
        let former = coordinator.core.streamsGroup(StreamsScenario.group)
        coordinator = PartitionCoordinator(
            GroupCoordinator(image: image, settings: GroupSettings()), maxBatchBytes: 1 << 20)
        for plain in log {
            guard let key = plain.key,
                let record = try? GroupRecord(key: ByteSlice(key), value: plain.value.map { ByteSlice($0) })
            else { return recordViolation("the log of the group cannot be read") }
            coordinator.load(record, ofTransaction: nil, moment: moment)
        }
        if isClean, let former, coordinator.core.streamsGroup(StreamsScenario.group)?.hasSameRecords(as: former) != true
        {
            recordViolation("the log has another group than the coordinator had")
        }
        _ = coordinator.loaded(moment)
        _ = commit()
        record("the coordinator is replaced")
    }

    // MARK: Topics and settings

    private func partitionCount(_ name: String) -> Int { image.topic(named: name)?.partitions.count ?? 0 }

    /// The controller creates what was asked for, and an operator makes the source, and lets internal topics grow with
    /// it.
    private func repairTopics() {
        if partitionCount("words") == 0 { resize("words", to: number(in: 1...4)) }
        for topic in creations where !chance(20) { resize(topic.name, to: Int(topic.numPartitions)) }
        creations = []
        for name in ["repartition", "changelog"] where partitionCount(name) > 0 {
            resize(name, to: partitionCount("words"))
        }
    }

    /// Creates the topic if it does not exist. It never shrinks.
    private func resize(_ name: String, to count: Int) {
        let first = partitionCount(name)
        guard count > first else { return }
        let id = image.topicIds[name] ?? Uuid(high: 1, low: UInt64(image.endOffset.rawValue))
        let partitions = (first..<count).map { index in
            MetadataRecord.partition(
                PartitionRecord {
                    $0.partitionId = Int32(clamping: index)
                    $0.topicId = id
                    $0.replicas = [1]
                })
        }
        apply(
            (first == 0
                ? [
                    .topic(
                        TopicRecord {
                            $0.name = name
                            $0.topicId = id
                        })
                ] : []) + partitions)
        record("\(name) has \(count) partitions")
    }

    private func deleteChangelog() {
        guard let id = image.topicIds["changelog"] else { return }
        apply([.removeTopic(RemoveTopicRecord { $0.topicId = id })])
        record("the changelog is deleted")
    }

    private func pause(_ isPaused: Bool) {
        guard isPaused != self.isPaused else { return }
        self.isPaused = isPaused
        configure(GroupSettings.pauseKey, value: isPaused ? "-1" : "0")
    }

    private func configure(_ key: String, value: String) {
        apply([
            .config(
                ConfigRecord {
                    $0.resourceType = 32
                    $0.resourceName = StreamsScenario.group
                    $0.name = key
                    $0.value = value
                })
        ])
        record("\(key)=\(value)")
    }

    private func apply(_ records: [MetadataRecord]) {
        for record in records { image.replay(record, at: image.endOffset) }
        let image = image
        let moment = moment
        _ = coordinator.step(moment) { $0.applyImage(image, moment: moment) }
        _ = commit()
    }
}

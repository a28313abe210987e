// The state and record replay of a streams group (KIP-1071). The members of a Kafka Streams application send their
// topology, and the coordinator assigns them tasks. Epochs and reconciliation work as in `ConsumerGroup`. The
// extensions handle requests.
//
// Only `replay` changes durable state. Each emitted record is replayed immediately, so the rest of the decision sees
// it. All validation happens before the first record.

package import Basics
import CoordinatorKit
package import KafkaProtocol

package struct StreamsGroup: Sendable {
    /// The changelog offsets that a member last reported for its tasks.
    struct TaskOffsets: Sendable {
        var current: [TaskId: Int64] = [:]
        var end: [TaskId: Int64] = [:]
    }

    package let id: String
    /// The group epoch and its inputs: the topic hash, the topology validation result and the assignor settings.
    package private(set) var metadata = StreamsGroupMetadataValue { $0.epoch = 1 }
    /// The first member's topology. It stays until the group is deleted.
    private(set) var topology: Topology?
    /// The epoch for which the target assignment was computed. Decisions keep `targetEpoch <= epoch`.
    package private(set) var targetEpoch: Int32 = 1
    /// When the target assignment was computed; 0 if the next one need not wait for the assignment interval.
    private(set) var targetTimestamp: Int64 = 0
    /// Sharded to keep copies cheap, because `CommittedView` retains the previous group until each change commits.
    package private(set) var members: SharedDictionary<String, StreamsMember> = [:]
    package private(set) var targets: SharedDictionary<String, Tasks> = [:]
    /// Whether the latest group metadata record is a tombstone.
    private(set) var isDeleted = false

    // Derived from the above.
    /// Member ids by instance id.
    private(set) var staticMembers: SharedDictionary<String, String> = [:]
    /// The members that have each task in any role, or have yet to revoke it.
    private(set) var owners: SharedDictionary<TaskId, [String]> = [:]
    /// The IDs of the subtopologies that read each topic.
    private(set) var subtopologiesByTopic: [String: [String]] = [:]
    private(set) var requiredTopics: Set<String> = []

    // The topology as last resolved against the cluster's topics. This and the following properties are not persisted.
    var configured: ConfiguredTopology?
    /// Whether a required topic has changed since `configured` was computed.
    var hasTopicChanges = false
    /// When the group became not ready; nil if it is ready or empty.
    var notReadySince: Instant?
    var creation = InternalTopicCreation()
    var timers = MemberTimers()
    /// The end of the initial rebalance delay, which starts when a member joins an empty group.
    var initialDelayEnd: Instant?
    /// The member that requested an application shutdown. Cleared when all members have left.
    var shutdownRequester: String?
    /// Bumped when the tasks served by any endpoint change.
    var endpointEpoch: Int32 = 0
    var taskOffsets: SharedDictionary<String, TaskOffsets> = [:]
    /// The highest epoch that each member has reported since it joined.
    var reportedEpochs: SharedDictionary<String, Int32> = [:]
    /// The epoch since which each member has released no task. Unknown after the group is loaded.
    var keepsTasksSince: SharedDictionary<String, Int32> = [:]
    /// Whether each member has yet to report its latest assignment. Unknown after the group is loaded.
    var awaitsAcknowledgement: SharedDictionary<String, Bool> = [:]
    var history = GroupHistory()
    /// Whether an operator had paused the group (`martlet.paused.until.ms`) at the last check.
    var isPaused = false

    init(id: String) { self.id = id }

    /// The group epoch, which only increases.
    package var epoch: Int32 { metadata.epoch }
    package var isEmpty: Bool { members.isEmpty }

    /// Whether the topics satisfied the topology at the start of the current epoch.
    var isReady: Bool { topology?.epoch == metadata.validatedTopologyEpoch }

    /// The members sorted by ID, the order of their records.
    var sortedMembers: [StreamsMember] { members.values.sorted { $0.id < $1.id } }

    /// Whether both groups have the same durable state.
    package func hasSameRecords(as other: StreamsGroup) -> Bool {
        id == other.id && metadata == other.metadata && topology == other.topology && targetEpoch == other.targetEpoch
            && targetTimestamp == other.targetTimestamp && members == other.members && targets == other.targets
            && staticMembers == other.staticMembers && owners == other.owners
    }

    // MARK: Records

    /// Adds a record to the result, and applies it immediately.
    mutating func emit(_ record: StreamsRecord, result: inout GroupResult) {
        replay(record)
        result.records.append(.streams(id, record))
    }

    mutating func replay(_ record: StreamsRecord) {
        switch record {
        case .group(let value):
            isDeleted = value == nil
            metadata = value ?? metadata
        case .topology(let value):
            topology = value
            requiredTopics = value?.requiredTopics ?? []
            subtopologiesByTopic = [:]
            for subtopology in value?.subtopologies ?? [] {
                for topic in subtopology.inputTopics {
                    subtopologiesByTopic[topic, default: []].append(subtopology.subtopologyId)
                }
            }
        case .target(let value):
            targetEpoch = value?.assignmentEpoch ?? 1
            targetTimestamp = value?.assignmentTimestamp ?? 0
        case .member(let memberId, let value):
            guard let value else { return put(memberId, member: nil) }
            var member = members[memberId] ?? StreamsMember(id: memberId)
            member.metadata = value
            put(memberId, member: member)
        case .memberTarget(let memberId, let value):
            targets[memberId] = value.map {
                Tasks(active: $0.activeTasks, standby: $0.standbyTasks, warmup: $0.warmupTasks)
            }
        case .memberCurrent(let memberId, let value):
            // After compaction, this record may precede the member's metadata record.
            guard var member = members[memberId] ?? value.map({ _ in StreamsMember(id: memberId) }) else { return }
            member.apply(value ?? StreamsMember(id: memberId).currentAssignmentRecord)
            put(memberId, member: member)
        }
    }

    /// Replaces or removes the member with this ID, and updates the derived state.
    private mutating func put(_ memberId: String, member: StreamsMember?) {
        let old = members[memberId]
        members[memberId] = member
        if let name = old?.metadata.instanceId, staticMembers[name] == memberId { staticMembers[name] = nil }
        if let name = member?.metadata.instanceId { staticMembers[name] = memberId }
        let before = old?.ownedTasks ?? []
        let after = member?.ownedTasks ?? []
        for task in before.subtracting(after) {
            let others = (owners[task] ?? []).filter { $0 != memberId }
            owners[task] = others.isEmpty ? nil : others
        }
        for task in after.subtracting(before) { owners[task] = ((owners[task] ?? []) + [memberId]).sorted() }
    }

    /// Writes the tombstones of a group without members.
    mutating func delete(_ result: inout GroupResult) {
        for record in [StreamsRecord.target(nil), .group(nil), .topology(nil)] { emit(record, result: &result) }
    }
}

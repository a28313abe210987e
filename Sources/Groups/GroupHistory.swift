// Recent events of a group with their reasons, and the last heartbeat of each member, for operators.
//
// Rule: the history is in memory only and starts empty with each coordinator; no decision depends on it. It stays when a group
// changes its kind. The number of events and the length of a reason are limited, since clients write some of the reasons.

package import Basics
import Coordination

/// An event in the history of a group.
package struct GroupEvent: Hashable, Sendable {
    package enum Kind: String, Sendable {
        case memberJoined = "member-joined"
        case memberLeft = "member-left"
        /// The coordinator has removed the member.
        case memberFenced = "member-fenced"
        case subscriptionChanged = "subscription-changed"
        case topicsChanged = "topics-changed"
        case rebalanceBegan = "rebalance-began"
        case rebalanceEnded = "rebalance-ended"
        case migrated = "migrated"
        case offsetsSet = "offsets-set"
        case offsetsExpired = "offsets-expired"
        case paused = "paused"
        case resumed = "resumed"
        /// The topics of a streams group do not fit its topology.
        case notReady = "not-ready"
        case shutdownRequested = "shutdown-requested"
    }

    /// Events are numbered consecutively.
    package var number: UInt64
    package var time: Timestamp
    package var kind: Kind
    /// The id of the member; empty for an event of the whole group.
    package var member: String
    package var reason: String
}

/// The last events of a group.
package struct GroupHistory: Sendable {
    package static let eventsMax = 64
    /// The most bytes of a reason; longer ones are cut off.
    static let reasonBytesMax = 240

    package private(set) var events: [GroupEvent] = []
    private var count: UInt64 = 0
    private var rebalanceSince: Instant?
    /// Since when members read their present topics, as far as this coordinator knows. It stays when the last one leaves: a group whose
    /// members fail again and again has been there all the time.
    package private(set) var readingSince: Timestamp?
    /// The topics that the last members read, while the group has none. Those that failed before their first commit leave no other trace.
    package private(set) var formerTopics: Set<String> = []
    private var lastHeartbeats: [String: Instant] = [:]

    package init() {}

    // MARK: Events

    mutating func record(_ kind: GroupEvent.Kind, member: String = "", _ reason: String, _ moment: Moment) {
        if kind == .subscriptionChanged || kind == .memberJoined && readingSince == nil { readingSince = moment.wallClock }
        let reason = GroupHistory.bounded(reason)
        guard kind != .offsetsSet || !repeatsOffsets(reason, moment) else {
            events[events.count - 1].time = moment.wallClock
            return
        }
        count += 1
        if events.count == GroupHistory.eventsMax { events.removeFirst() }
        events.append(
            GroupEvent(number: count, time: moment.wallClock, kind: kind, member: member, reason: reason))
    }

    /// Whether offsets are set as by the last event. A consumer that is no member may commit again and again: only its first and
    /// its last commit are events, so that they do not displace all others.
    private func repeatsOffsets(_ reason: String, _ moment: Moment) -> Bool {
        let alike = events.suffix(2).reversed().prefix { $0.kind == .offsetsSet && $0.reason == reason }
        guard let last = alike.first else { return false }
        return alike.count == 2 || moment.wallClock.milliseconds - last.time.milliseconds < 10_000
    }

    /// Records that a rebalance begins, unless one is in progress.
    mutating func rebalanceBegins(_ reason: String, _ moment: Moment) {
        guard rebalanceSince == nil else { return }
        rebalanceSince = moment.now
        record(.rebalanceBegan, reason, moment)
    }

    var isRebalancing: Bool { rebalanceSince != nil }

    mutating func rebalanceEnds(_ result: String, _ moment: Moment) {
        guard let since = rebalanceSince else { return }
        rebalanceSince = nil
        record(.rebalanceEnded, "\(result), after \((moment.now - since).wholeMilliseconds) ms", moment)
    }

    /// Returns `text` as one line of limited length.
    private static func bounded(_ text: String) -> String {
        let isPlain = text.utf8.count <= reasonBytesMax && text.utf8.allSatisfy { $0 >= 32 }
        if isPlain { return text }
        var line = ""
        for scalar in text.unicodeScalars {
            guard line.utf8.count + 4 <= reasonBytesMax else { break }
            line.unicodeScalars.append(scalar.value < 32 ? " " : scalar)
        }
        return line
    }

    // MARK: Members

    /// Records what the members have read, when the last of them leaves.
    mutating func recordEnd(of topics: Set<String>) { formerTopics = topics }

    /// Records that somebody has deleted offsets of `topic`: the group is not meant to read it any more.
    mutating func recordDeletion(of topic: String) { formerTopics.remove(topic) }

    /// Records that the group has members since before this coordinator loaded it.
    mutating func recordLoadedMembers(_ moment: Moment) { readingSince = readingSince ?? moment.wallClock }

    mutating func recordHeartbeat(_ memberId: String, _ moment: Moment) { recordHeartbeat(memberId, at: moment.now) }

    mutating func recordHeartbeat(_ memberId: String, at instant: Instant) {
        lastHeartbeats[memberId] = max(instant, lastHeartbeats[memberId] ?? instant)
    }

    mutating func forget(_ memberId: String) { lastHeartbeats[memberId] = nil }

    /// The time since the last heartbeat of the member; nil if there was none.
    func silence(of memberId: String, _ moment: Moment) -> Duration? { lastHeartbeats[memberId].map { moment.now - $0 } }
}

/// The state and history of a group, for operators.
package struct GroupExplanation: Hashable, Sendable {
    static let progressMax = 2000

    package struct Member: Hashable, Sendable {
        package var id: String
        /// The time since its last heartbeat, or since this coordinator has loaded the group.
        package var silence: Duration?
        package var sessionTimeout: Duration
        /// Whether the group waits for it: to join a rebalance, or to revoke its partitions during a pause.
        package var isAwaited = false
    }

    /// Why the application of a streams group does not run, and what helps.
    package struct Problem: Hashable, Sendable {
        package var reason: String
        package var remedy: String
    }

    package var type: String
    package var state: String
    package var isPaused: Bool
    /// Whether no member owns a partition or has still to revoke one.
    package var ownsNothing: Bool
    package var events: [GroupEvent]
    package var members: [Member]
    /// The time since the committed offset of each partition has changed. Where a group has committed nothing of a topic, the time since
    /// its members have read it.
    package var progress: [TopicPartition: Duration] = [:]
    package var problem: Problem?
}

// Fetches a group's history, and pauses or resumes a group. Both are Martlet extensions to the Kafka protocol
// (Docs/decisions/0006).

package import Basics
package import ClientCore
import KafkaProtocol

/// An event in the history of a group.
package struct GroupHistoryEvent: Hashable, Sendable {
    package var number: Int64
    package var time: Timestamp
    /// An identifier such as `member-joined`.
    package var kind: String
    /// Empty if the event concerns the whole group.
    package var member: String
    package var reason: String

    package init(number: Int64, time: Timestamp, kind: String, member: String, reason: String) {
        self.number = number
        self.time = time
        self.kind = kind
        self.member = member
        self.reason = reason
    }
}

/// The recent history of a group.
package struct GroupHistory: Hashable, Sendable {
    package struct Member: Hashable, Sendable {
        /// Time since the last heartbeat. Nil if it is unknown.
        package var timeSinceHeartbeat: Duration?
        package var sessionTimeout: Duration
        /// Whether the group is waiting for this member to join a rebalance, or to revoke its partitions during a
        /// pause.
        package var isAwaited = false

        /// Whether more than half of the session timeout has passed without a heartbeat.
        package var isStale: Bool { timeSinceHeartbeat.map { $0 > sessionTimeout / 2 } ?? false }
    }

    /// Why a streams application is not running, and how to fix it.
    package struct Problem: Hashable, Sendable {
        package var reason: String
        package var remedy: String
    }

    package var type = ""
    package var state = ""
    package var isPaused = false
    /// Whether no member owns or is still revoking a partition, in which case no member commits offsets.
    package var isIdle = false
    /// Oldest first.
    package var events: [GroupHistoryEvent] = []
    package var members: [String: Member] = [:]
    /// The time since each partition's committed offset last changed. For a topic without commits, the time since
    /// members began reading it.
    package var timeSinceProgress: [TopicPartition: Duration] = [:]
    /// The coordinator's clock when it responded. Older brokers do not report it.
    package var time: Timestamp?
    package var problem: Problem?

    package init() {}
}

extension Admin {
    /// The group setting that pauses a group until a time in epoch milliseconds. -1 pauses it indefinitely.
    package static let pauseKey = "martlet.paused.until.ms"

    /// Pauses a group until `end`, in the format described at `pauseKey`. Nil resumes the group.
    package func setPause(of group: String, end: String?, completion: @escaping ResultHandler<Void>) {
        alterConfigs(
            .group(group), changes: [ConfigChange(Admin.pauseKey, operation: end == nil ? .delete : .set, value: end)],
            completion: completion)
    }

    /// Returns a group's recent history from its coordinator. Apache Kafka coordinators return an error.
    package func groupHistory(_ coordinator: CoordinatorClient, completion: @escaping ResultHandler<GroupHistory>) {
        let request = DescribeConfigsRequest([(DiagnosticRpc.groupHistory.rawValue, coordinator.key)])
        send(request, over: coordinator, code: \.results.first?.errorCode, completion: completion) {
            response throws(ClientError) in
            let item = response.results.first
            try (item?.errorCode ?? .unknownServerError).check(
                "history of group '\(coordinator.key)'", message: item?.errorMessage)
            return GroupHistory(item?.configs ?? [])
        }
    }
}

extension GroupHistory {
    /// Ignores unknown entries.
    fileprivate init(_ entries: [DescribeConfigsResponse.DescribeConfigsResourceResult]) {
        for entry in entries {
            let value = entry.value ?? ""
            let parts = DiagnosticRpc.fields(of: value)
            switch entry.name {
            case "group.type": type = value
            case "group.time": time = Int64(value).map { Timestamp(milliseconds: $0) }
            case "group.state": state = value
            case "group.paused": isPaused = value == "true"
            case "group.problem": problem = Problem(reason: parts[0], remedy: parts.dropFirst().joined(separator: " "))
            case "group.idle": isIdle = value == "true"
            case let name where name.hasPrefix("event."):
                guard let number = Int64(name.dropFirst(6)), parts.count >= 4, let time = Int64(parts[0]) else {
                    continue
                }
                events.append(
                    GroupHistoryEvent(
                        number: number, time: Timestamp(milliseconds: time), kind: parts[1], member: parts[2],
                        reason: parts[3...].joined(separator: " ")))
            case let name where name.hasPrefix("member."):
                guard parts.count >= 2, let timeSinceHeartbeat = Int64(parts[0]), let session = Int64(parts[1]) else {
                    continue
                }
                members[String(name.dropFirst(7))] = Member(
                    timeSinceHeartbeat: timeSinceHeartbeat < 0 ? nil : .milliseconds(timeSinceHeartbeat),
                    sessionTimeout: .milliseconds(session), isAwaited: parts.count > 2 && parts[2] == "true")
            case let name where name.hasPrefix("progress."):
                let nameParts = name.dropFirst(9).split(separator: ".", maxSplits: 1)
                guard nameParts.count == 2, let number = Int32(nameParts[0]), let time = Int64(value) else { continue }
                timeSinceProgress[TopicPartition(String(nameParts[1]), number)] = .milliseconds(time)
            default: continue
            }
        }
        events.sort { $0.number < $1.number }
    }
}

// The recent history of a group as its coordinator knows it. It is sent as entries of a DescribeConfigs response, under
// a resource type that only Martlet has (Docs/decisions/0006). The name of the resource is the group id. The entries
// are:
//
// `group.type`, `group.state`, `group.paused`, `group.idle` (no member has a partition)
//
// `group.problem`: why the application of a streams group does not run, and what helps, separated by a tab
//
// `event.<number of ten digits>`: time in milliseconds, kind, member and reason, separated by tabs
//
// `member.<id>`: milliseconds since its last heartbeat (-1 if unknown), its session timeout in milliseconds, and
// whether the group waits for it (true or false), separated by tabs
//
// `progress.<partition>.<topic>`: milliseconds since the committed offset has changed, or since members read a topic
// without one

import Authorization
import Basics
import CoordinatorRuntime
import Groups
import KafkaApi
import KafkaProtocol

enum GroupDiagnosticQuery {
    typealias Result = DescribeConfigsResponse.DescribeConfigsResult

    private static let type = DiagnosticRpc.groupHistory.rawValue

    static func explain(_ groups: [String], call: Call, completion: @escaping ([Result]) -> Void) {
        GroupResponseCollector<Result>.collect(groups.sorted(), call: call) {
            Result(
                type, name: $0, code: $1, message: "The response would be too large: name fewer groups in one request.")
        } request: { name, add in
            guard !name.isEmpty else { return add(Result(type, name: name, code: .invalidGroupId, message: nil)) }
            call.submitToCoordinator(of: name, decide: { $0.explain(name, token: $1, moment: $2) }) { outcome in
                switch outcome {
                case .success(let explanation?): add(result(name, explanation: explanation))
                case .success(nil):
                    add(Result(type, name: name, code: .groupIdNotFound, message: "Group \(name) not found."))
                case .failure(let error): add(Result(type, name: name, code: error.code, message: nil))
                }
            }
        } done: {
            completion($0)
        }
    }

    private static func result(_ name: String, explanation: GroupExplanation) -> Result {
        var entries = [
            ("group.type", explanation.type), ("group.state", explanation.state),
            ("group.paused", "\(explanation.isPaused)"),
            ("group.idle", "\(explanation.ownsNothing)"),
        ]
        if let problem = explanation.problem {
            entries.append(("group.problem", DiagnosticRpc.row([problem.reason, problem.remedy])))
        }
        entries += explanation.events.map { event in
            let digits = String(event.number)
            let number = String(repeating: "0", count: max(0, 10 - digits.count)) + digits
            return (
                "event.\(number)",
                DiagnosticRpc.row([
                    "\(event.time.milliseconds)", event.kind.rawValue, event.member, event.reason,
                ])
            )
        }
        entries += explanation.members.map { member in
            let silence = member.heartbeatAge?.wholeMilliseconds ?? -1
            return (
                "member.\(member.id)",
                DiagnosticRpc.row([
                    "\(silence)", "\(member.sessionTimeout.wholeMilliseconds)", "\(member.isAwaited)",
                ])
            )
        }
        entries += explanation.progress.sorted { $0.key < $1.key }.map { partition, time in
            ("progress.\(partition.partition).\(partition.topic)", "\(time.wholeMilliseconds)")
        }
        return DiagnosticRpc.groupHistory.result(name: name, entries: entries)
    }
}

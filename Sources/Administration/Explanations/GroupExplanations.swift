// The recent history of a group as its coordinator knows it. It is sent as entries of a DescribeConfigs response, under a
// resource type that only Martlet has (Docs/decisions/0006). The name of the resource is the group id. The entries are:
//
// `group.type`, `group.state`, `group.paused`, `group.idle` (no member has a partition)
//
// `group.problem`: why the application of a streams group does not run, and what helps, separated by a tab
//
// `event.<number of ten digits>`: time in milliseconds, kind, member and reason, separated by tabs
//
// `member.<id>`: milliseconds since its last heartbeat (-1 if unknown), its session timeout in milliseconds, and whether the
// group waits for it (true or false), separated by tabs
//
// `progress.<partition>.<topic>`: milliseconds since the committed offset has changed, or since members read a topic without one

import Authorization
import Basics
import Coordinators
import Groups
import Serving
import WireProtocol

enum GroupExplanations {
    typealias Result = DescribeConfigsResponse.DescribeConfigsResult

    /// Collects the explanations of `groups`. `completion` runs in the call's loop and gets them by group id.
    static func collect(_ groups: [String], _ call: Call, completion: @escaping ([String: Result]) -> Void) {
        let names = Array(Set(groups)).sorted()
        GroupResponseCollector<Result>.collect(names.count, call) { index in
            failed(names[index], .invalidRequest, "The response would be too large: name fewer groups in one request.")
        } request: { index, add in
            let name = names[index]
            guard !name.isEmpty else { return add(failed(name, .invalidGroupId, nil)) }
            call.askCoordinator(of: name, { $0.explain(name, $1, $2) }) { outcome in
                switch outcome {
                case .success(let explanation?): add(result(name, explanation))
                case .success(nil): add(failed(name, .groupIdNotFound, "Group \(name) not found."))
                case .failure(let error): add(failed(name, error.code, nil))
                }
            }
        } done: { results in
            completion(Dictionary(results.map { ($0.resourceName, $0) }) { first, _ in first })
        }
    }

    private static func failed(_ name: String, _ code: ErrorCode, _ message: String?) -> Result {
        Result {
            $0.resourceType = DescribeConfigsRequest.groupHistoryType
            $0.resourceName = name
            $0.errorCode = code
            $0.errorMessage = message
        }
    }

    private static func result(_ name: String, _ explanation: GroupExplanation) -> Result {
        var entries = [
            ("group.type", explanation.type), ("group.state", explanation.state), ("group.paused", "\(explanation.isPaused)"),
            ("group.idle", "\(explanation.ownsNothing)"),
        ]
        if let problem = explanation.problem {
            entries.append(("group.problem", Explanations.joined([problem.reason, problem.remedy])))
        }
        entries += explanation.events.map { event in
            let digits = String(event.number)
            let number = String(repeating: "0", count: max(0, 10 - digits.count)) + digits
            return (
                "event.\(number)",
                Explanations.joined(["\(event.time.milliseconds)", event.kind.rawValue, event.member, event.reason])
            )
        }
        entries += explanation.members.map { member in
            let silence = member.silence?.wholeMilliseconds ?? -1
            return (
                "member.\(member.id)",
                Explanations.joined(["\(silence)", "\(member.sessionTimeout.wholeMilliseconds)", "\(member.isAwaited)"])
            )
        }
        entries += explanation.progress.sorted { $0.key < $1.key }.map { partition, time in
            ("progress.\(partition.partition).\(partition.topic)", "\(time.wholeMilliseconds)")
        }
        return Explanations.result(DescribeConfigsRequest.groupHistoryType, name, entries)
    }
}

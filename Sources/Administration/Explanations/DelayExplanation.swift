// The delayed records in the waiting logs that this broker leads. The name of the resource is a topic, or empty for the counts of all. The keys
// of the request are `count=` with the number of records to show, and `key=` or `id=` with what they must have. The entries are:
//
// `logs`: for how many waiting logs the broker responds, and how many the cluster has
// `topic.<name>`: the number of records that wait; without a name, those of AMQP's exchanges
// `record.<id>`: when it is due in milliseconds since 1970, its partition, and the starts of key and value, each behind `=` unless it is null
//
// IncrementalAlterConfigs cancels records by deleting the entry `all`, or `key` or `id` with a value. The message of its response has the two
// numbers of `logs`, that of the cancelled records, and perhaps why others were not.

import Authorization
import Basics
import Bytes
import Delays
import Replicas
import Serving
import WireProtocol

enum DelayExplanation {
    private static let type = DescribeConfigsRequest.delayedType

    static func explain(
        _ resources: [Explanations.Resource], _ call: Call, _ completion: @escaping ([Explanations.Result]) -> Void
    ) {
        // One answer only: a request may name many resources.
        guard let name = resources.first?.resourceName else { return completion([]) }
        let terms = (resources[0].configurationKeys ?? []).map {
            $0.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
        }
        let count = terms.first { $0[0] == "count" }?.last.flatMap { Int($0) } ?? 0
        let chosen = terms.first { $0.count == 2 && $0[0] != "count" }.map { filter(String($0[0]), String($0[1])) } ?? .all
        let topic = call.shard.view.topic(name)
        guard let chosen, name.isEmpty || topic != nil else {
            var result = Explanations.result(type, name, [])
            result.errorCode = chosen == nil ? .invalidRequest : .unknownTopicOrPartition
            return completion([result])
        }
        call.waitsForOthers()
        call.shard.delays.list(topic?.id, chosen, count: count) { report in
            let counts = report.counts.map { (name: "topic.\(call.shard.view.topic($0.key)?.name ?? "")", value: "\($0.value)") }
            let rows = report.rows.map { row in
                let parts = [row.key, row.value].map { $0.map { "=" + $0.string } ?? "" }
                return (name: "record.\(row.id)", value: Explanations.joined(["\(row.due)", "\(row.partition)"] + parts))
            }
            let entries =
                [(name: "logs", value: "\(report.logCount)\t\(report.logTotal)")] + counts.sorted { $0.name < $1.name } + rows
            completion([Explanations.result(type, name, entries)])
        }
    }

    private static func filter(_ name: String, _ value: String?) -> DelayFilter? {
        switch name {
        case "all": .all
        case "key": value.map { .key(ByteSlice($0.utf8)) }
        case "id": value.flatMap { DelayId($0) }.map { .record($0) }
        default: nil
        }
    }

    /// Handles a request that is about delayed records; returns false for others.
    static func cancel(_ request: IncrementalAlterConfigsRequest, _ call: Call) -> Bool {
        guard call.context.origin.kind == .broker, let resource = request.resources.first, resource.resourceType == type else {
            return false
        }
        func answer(_ code: ErrorCode, _ message: String? = nil) {
            call.answer(IncrementalAlterConfigsResponse(resource, code, message))
        }
        let chosen = resource.configs.count == 1 ? filter(resource.configs[0].name, resource.configs[0].value) : nil
        if !(call.access?.mayCancelDelayedRecords(of: resource.resourceName) ?? true) {
            answer(.topicAuthorizationFailed)
        } else if let chosen, request.resources.count == 1, !request.validateOnly {
            guard let topic = call.shard.view.topic(resource.resourceName) else {
                answer(.unknownTopicOrPartition)
                return true
            }
            call.waitsForOthers()
            call.shard.delays.cancel(topic.id, chosen) { report in
                answer(.none, "\(report.logCount)\t\(report.logTotal)\t\(report.cancelledCount)\t\(report.problem ?? "")")
            }
        } else {
            answer(.invalidRequest, "Delayed records are cancelled by one entry: all, a key, or an id such as 2026-11-21/3/1042.")
        }
        return true
    }
}

// Dispatches Martlet's diagnostic queries, which travel as DescribeConfigs entries under Martlet-specific resource
// types (Docs/decisions/0006).

import Authorization
import Basics
import Environment
import KafkaApi
import KafkaProtocol
import Monitoring

/// The results of the diagnostic queries in one request.
struct DiagnosticQueries {
    typealias Result = DescribeConfigsResponse.DescribeConfigsResult
    typealias Resource = DescribeConfigsRequest.DescribeConfigsResource
    /// Runs a diagnostic query on a nonempty list of distinct resources and calls back on the request's loop.
    private typealias Explain = @Sendable ([Resource], Call, @escaping ([Result]) -> Void) -> Void
    private typealias ExplainNames = @Sendable ([String], Call, @escaping ([Result]) -> Void) -> Void

    private static let known: [(type: DiagnosticRpc, explain: Explain)] = [
        (.metrics, byName(explainMetrics)),
        (.groupHistory, byName(GroupDiagnosticQuery.explain)),
        (.shareRecords, byName(ShareGroupDiagnosticQuery.explain)),
        (.clientMetrics, byName(ClientMetricsExplanation.explain)),
        (.connections, byName(ConnectionExplanation.explain)),
        (.events, byName(ClusterEventDiagnostics.explain)),
        (.rejections, byName(AccessDenialDiagnostics.explain)),
        (.ports, byName(PortReport.explain)),
        (.amqp, byName(AmqpManagement.explain)),
        (.bucket, byName(BucketDiagnostics.explain)),
        (.balance, byName(BalanceDiagnostics.explain)),
        (.search, RecordSearchHandler.explain),
        (.delayed, DelayDiagnostics.explain),
    ]

    private static func byName(_ explain: @escaping ExplainNames) -> Explain {
        { resources, call, completion in explain(resources.map(\.resourceName), call, completion) }
    }

    private var found: [Int8: [String: Result]] = [:]

    subscript(type: Int8, name: String) -> Result? { found[type]?[name] }

    static func collect(
        _ request: DescribeConfigsRequest, call: Call, completion: @escaping (DiagnosticQueries) -> Void
    ) {
        DiagnosticQueries().collect(request.resources, rest: known[...], call: call, completion: completion)
    }

    /// Collects one type after the other.
    private func collect(
        _ resources: [Resource], rest: ArraySlice<(type: DiagnosticRpc, explain: Explain)>,
        call: Call, completion: @escaping (DiagnosticQueries) -> Void
    ) {
        let next = rest.firstIndex { part in resources.contains { $0.resourceType == part.type.rawValue } }
        guard let next else { return completion(self) }
        let type = rest[next].type.rawValue
        rest[next].explain(resources.filter { $0.resourceType == type }, call) { results in
            var explanations = self
            for result in results { explanations.found[type, default: [:]][result.resourceName] = result }
            explanations.collect(resources, rest: rest[(next + 1)...], call: call, completion: completion)
        }
    }

    // MARK: Metrics

    private static let explainMetrics: ExplainNames = { names, call, completion in
        let answering = Confined(completion, to: call.loop)
        call.shard.server.collectMetrics { sample in
            let families = MetricTable.families(sample)
            answering.confinement.post { answering.value(names.map { describe(families, name: $0) }) }
        }
    }

    private static func describe(_ metrics: [MetricFamily], name: String) -> Result {
        Result {
            $0.resourceType = DiagnosticRpc.metrics.rawValue
            $0.resourceName = name
            $0.configs = metrics.flatMap { family in
                // A person reads the sum and the count of a histogram.
                family.samples.filter { $0.suffix != "_bucket" }.map { sample in
                    DescribeConfigsResponse.DescribeConfigsResourceResult {
                        $0.name = family.name + sample.suffix + (sample.labels.isEmpty ? "" : "{\(sample.labels)}")
                        $0.value = sample.value
                        $0.readOnly = true
                        $0.documentation = family.help
                    }
                }
            }
        }
    }
}

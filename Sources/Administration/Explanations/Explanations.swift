// What the brokers of Martlet say beyond Kafka's protocol: as entries of DescribeConfigs, under resource types that only Martlet
// has (Docs/decisions/0006).

import Authorization
import Basics
import Environment
import Monitoring
import Serving
import WireProtocol

/// The explanations that a request has asked for.
struct Explanations {
    typealias Result = DescribeConfigsResponse.DescribeConfigsResult
    typealias Resource = DescribeConfigsRequest.DescribeConfigsResource
    /// Explains resources, and calls back inside the loop of the call with the results. It gets at least one, and no name twice.
    private typealias Explain = @Sendable ([Resource], Call, @escaping ([Result]) -> Void) -> Void
    private typealias ExplainNames = @Sendable ([String], Call, @escaping ([Result]) -> Void) -> Void

    private static let known: [(type: Int8, explain: Explain)] = [
        (DescribeConfigsRequest.metricsType, byName(explainMetrics)),
        (DescribeConfigsRequest.groupHistoryType, byName(GroupExplanations.explain)),
        (DescribeConfigsRequest.shareRecordsType, byName(ShareExplanations.explain)),
        (DescribeConfigsRequest.clientMetricsType, byName(ClientMetricsExplanation.explain)),
        (DescribeConfigsRequest.connectionsType, byName(ConnectionExplanation.explain)),
        (DescribeConfigsRequest.eventsType, byName(EventExplanation.explain)),
        (DescribeConfigsRequest.rejectionsType, byName(RejectionExplanation.explain)),
        (DescribeConfigsRequest.portsType, byName(PortReport.explain)),
        (DescribeConfigsRequest.amqpType, byName(AmqpManagement.explain)),
        (DescribeConfigsRequest.bucketType, byName(BucketExplanation.explain)),
        (DescribeConfigsRequest.balanceType, byName(BalanceExplanation.explain)),
        (DescribeConfigsRequest.searchType, SearchExplanation.explain),
        (DescribeConfigsRequest.delayedType, DelayExplanation.explain),
    ]

    private static func byName(_ explain: @escaping ExplainNames) -> Explain {
        { resources, call, completion in explain(resources.map(\.resourceName), call, completion) }
    }

    private var found: [Int8: [String: Result]] = [:]

    subscript(type: Int8, name: String) -> Result? { found[type]?[name] }

    static func collect(_ request: DescribeConfigsRequest, _ call: Call, completion: @escaping (Explanations) -> Void) {
        Explanations().collect(request.resources, known[...], call, completion)
    }

    /// Collects one type after the other.
    private func collect(
        _ resources: [Resource], _ rest: ArraySlice<(type: Int8, explain: Explain)>,
        _ call: Call, _ completion: @escaping (Explanations) -> Void
    ) {
        let next = rest.firstIndex { part in resources.contains { $0.resourceType == part.type } }
        guard let next else { return completion(self) }
        let type = rest[next].type
        rest[next].explain(resources.filter { $0.resourceType == type }, call) { results in
            var explanations = self
            for result in results { explanations.found[type, default: [:]][result.resourceName] = result }
            explanations.collect(resources, rest[(next + 1)...], call, completion)
        }
    }

    /// The response for one resource.
    static func result(_ type: Int8, _ name: String, _ entries: [(name: String, value: String)]) -> Result {
        Result {
            $0.resourceType = type
            $0.resourceName = name
            $0.configs = entries.map { name, value in
                DescribeConfigsResponse.DescribeConfigsResourceResult {
                    $0.name = name
                    $0.value = value
                    $0.readOnly = true
                }
            }
        }
    }

    /// Joins parts with tabs. A tab or a line break in a part becomes a space.
    static func joined(_ parts: [String]) -> String {
        parts.map { part in String(part.map { $0 == "\t" || $0.isNewline ? " " : $0 }) }.joined(separator: "\t")
    }

    // MARK: Metrics

    private static let explainMetrics: ExplainNames = { names, call, completion in
        let answering = Confined(completion, to: call.loop)
        call.shard.server.collectMetrics { sample in
            let families = MetricTable.families(sample)
            answering.confinement.post { answering.value(names.map { describe(families, $0) }) }
        }
    }

    private static func describe(_ metrics: [MetricFamily], _ name: String) -> Result {
        Result {
            $0.resourceType = DescribeConfigsRequest.metricsType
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

// The labels of metrics: groups and topics may have any name.

import AdminClient
import Basics
import ClientCore
import KafkaProtocol
import Testing

@Suite struct NodeMetricTests {
    @Test func `labels are read whatever their values contain`() {
        let labels = NodeMetric.labels(#"group="a\"b\",c\\",topic="x=y""#)
        #expect(labels == ["group": #"a"b",c\"#, "topic": "x=y"])
        #expect(NodeMetric.labels("") == [:] && NodeMetric.labels(#"group="cut"#) == ["group": "cut"])
    }

    @Test func `a group that commits nothing for two minutes is a warning`() throws {
        let name = #"martlet_group_standstill_seconds{group="billing",topic="orders"}"#
        #expect(ClusterProblem(NodeMetric(NodeId(1), series: name, value: 119)) == nil)
        let text = try #require(ClusterProblem(NodeMetric(NodeId(1), series: name, value: 130.5))?.line)
        #expect(
            text.hasPrefix("group billing has not committed offsets for topic orders for 2m10s")
                && text.contains("group explain billing"))
    }

    @Test func `a feature awaiting an upgrade yields one warning across all nodes`() {
        let series = #"martlet_feature_waiting{feature="transactions",until="node 3 is upgraded"}"#
        let metrics = [1, 2].map { NodeMetric(NodeId($0), series: series, value: 1) }
        let failure = ClientError.refused(.unsupportedVersion, "")
        let problems = ClusterCondition(nodes: [], quorum: .failure(failure), metrics: metrics).problems
        #expect(problems.map(\.text) == ["the cluster cannot enable transactions until node 3 is upgraded"])
        #expect(problems.allSatisfy { $0.severity == .warning && $0.kind == "waiting-feature" })
    }
}

// KRaft metadata quorum metrics under their Kafka names. Each closure reads a `NodeSample`, whose `quorum` is nil until
// the node has joined the quorum, and whose `recent` values cover the time since the previous sample.

import Basics
import KafkaConnection
import MetadataService
import Raft

extension KafkaMetricTable {
    static let quorum: [Metric] = [
        .gauge(
            "kafka_server_raftmetrics_current_state", by: "current_state",
            help: "Always 1, labeled with this node's quorum role."
        ) {
            sample in
            sample.quorum.map { [LabeledValue(stateName(of: $0), value: 1)] } ?? []
        },
        raftGauge("current_leader", help: "ID of the quorum leader; -1 if unknown.") { Int($0.leader.rawValue) },
        raftGauge("current_vote", help: "ID of the node that this node voted for in the current epoch; -1 if none.") {
            Int($0.votedFor.rawValue)
        },
        raftGauge("current_epoch", help: "Current quorum epoch.") { Int($0.epoch.rawValue) },
        raftGauge("high_watermark", help: "High watermark.") { Int($0.highWatermark.rawValue) },
        raftGauge("log_end_offset", help: "Metadata log end offset on this node.") { Int($0.endOffset.rawValue) },
        .gauge(
            "kafka_server_raftmetrics_append_records_rate", help: "Metadata records appended per second by the leader."
        ) {
            $0.quorum?.role == .leader ? $0.recent.metadataRate : 0
        },
        .gauge(
            "kafka_server_raftmetrics_fetch_records_rate",
            help: "Metadata records fetched per second by a follower or observer."
        ) {
            $0.quorum?.role == .leader ? 0 : $0.recent.metadataRate
        },
        .gauge(
            "kafka_server_raftmetrics_commit_latency_avg",
            help: "Average metadata commit latency in milliseconds since the last scrape."
        ) {
            $0.recent.commitMilliseconds
        },
        channelCounter("incoming_byte", help: "Bytes received from other quorum nodes.") { $0.receivedBytes },
        channelCounter("outgoing_byte", help: "Bytes sent to other quorum nodes.") { $0.sentBytes },
        channelCounter("request", help: "Requests sent to other quorum nodes.") { $0.requestCount },
        channelCounter("response", help: "Responses received from other quorum nodes.") { $0.responseCount },
    ]

    private static func raftGauge(_ name: String, help: String, read: @escaping @Sendable (QuorumStatus) -> Int)
        -> Metric
    {
        .gauge("kafka_server_raftmetrics_\(name)", help: help) { $0.quorum.map(read) }
    }

    private static func channelCounter(_ name: String, help: String, read: @escaping @Sendable (ChannelTraffic) -> Int)
        -> Metric
    {
        .counter("kafka_server_raftchannelmetrics_\(name)_total", help: help) { sample in
            sample.quorum.map { read($0.traffic) }
        }
    }

    private static func stateName(of status: QuorumStatus) -> String {
        status.role == .follower && !status.isVoter ? "observer" : "\(status.role)"
    }
}

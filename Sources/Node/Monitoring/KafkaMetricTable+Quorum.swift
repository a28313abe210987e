// Metadata quorum metrics under their Kafka names.

import Basics
import KafkaConnection
import MetadataService
import Raft

extension KafkaMetricTable {
    static let quorum: [Metric] = [
        .gauge("kafka_server_raftmetrics_current_state", by: "current_state", help: "1 for the role of this node.") {
            sample in
            sample.quorum.map { [LabeledValue(stateName(of: $0), value: 1)] } ?? []
        },
        raftGauge("current_leader", help: "Id of the leader; -1 if it is not known.") { Int($0.leader.rawValue) },
        raftGauge("current_vote", help: "Id of the node that this one has voted for in the epoch; -1 for none.") {
            Int($0.votedFor.rawValue)
        },
        raftGauge("current_epoch", help: "Epoch of the quorum.") { Int($0.epoch.rawValue) },
        raftGauge("high_watermark", help: "High watermark.") { Int($0.highWatermark.rawValue) },
        raftGauge("log_end_offset", help: "End of the log on this node.") { Int($0.endOffset.rawValue) },
        .gauge("kafka_server_raftmetrics_append_records_rate", help: "Records per second, on the leader.") {
            $0.quorum?.role == .leader ? $0.recent.metadataRate : 0
        },
        .gauge(
            "kafka_server_raftmetrics_fetch_records_rate",
            help: "Records per second that a follower or observer has fetched."
        ) {
            $0.quorum?.role == .leader ? 0 : $0.recent.metadataRate
        },
        .gauge(
            "kafka_server_raftmetrics_commit_latency_avg",
            help: "Milliseconds until records were committed, since the last scrape."
        ) {
            $0.recent.commitMilliseconds
        },
        channelCounter("incoming_byte", help: "Bytes from other nodes of the quorum.") { $0.receivedBytes },
        channelCounter("outgoing_byte", help: "Bytes to other nodes of the quorum.") { $0.sentBytes },
        channelCounter("request", help: "Requests to other nodes of the quorum.") { $0.requestCount },
        channelCounter("response", help: "Responses of other nodes of the quorum.") { $0.responseCount },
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

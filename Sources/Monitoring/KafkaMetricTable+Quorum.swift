// Metrics of the metadata quorum under the names of Kafka.

import Basics
import Channel
import Metadata
import Raft

extension KafkaMetricTable {
    static let quorum: [Metric] = [
        .gauge("kafka_server_raftmetrics_current_state", by: "current_state", help: "1 for the role of this node.") { sample in
            sample.quorum.map { [LabeledValue(name(of: $0), value: 1)] } ?? []
        },
        number("current_leader", "Id of the leader; -1 if it is not known.") { Int($0.leader.rawValue) },
        number("current_vote", "Id of the node that this one has voted for in the epoch; -1 for none.") {
            Int($0.votedFor.rawValue)
        },
        number("current_epoch", "Epoch of the quorum.") { Int($0.epoch.rawValue) },
        number("high_watermark", "High watermark.") { Int($0.highWatermark.rawValue) },
        number("log_end_offset", "End of the log on this node.") { Int($0.endOffset.rawValue) },
        .gauge("kafka_server_raftmetrics_append_records_rate", "Records per second, on the leader.") {
            $0.quorum?.role == .leader ? $0.recent.metadataRate : 0
        },
        .gauge("kafka_server_raftmetrics_fetch_records_rate", "Records per second that a follower or observer has fetched.") {
            $0.quorum?.role == .leader ? 0 : $0.recent.metadataRate
        },
        .gauge("kafka_server_raftmetrics_commit_latency_avg", "Milliseconds until records were committed, since the last scrape.") {
            $0.recent.commitMilliseconds
        },
        channel("incoming_byte", "Bytes from other nodes of the quorum.") { $0.receivedBytes },
        channel("outgoing_byte", "Bytes to other nodes of the quorum.") { $0.sentBytes },
        channel("request", "Requests to other nodes of the quorum.") { $0.requestCount },
        channel("response", "Responses of other nodes of the quorum.") { $0.responseCount },
    ]

    private static func number(_ name: String, _ help: String, _ read: @escaping @Sendable (QuorumStatus) -> Int) -> Metric {
        .gauge("kafka_server_raftmetrics_\(name)", help) { $0.quorum.map(read) }
    }

    private static func channel(_ name: String, _ help: String, _ read: @escaping @Sendable (ChannelTraffic) -> Int) -> Metric {
        .counter("kafka_server_raftchannelmetrics_\(name)_total", help) { sample in sample.quorum.map { read($0.traffic) } }
    }

    private static func name(of status: QuorumStatus) -> String {
        status.role == .follower && !status.isVoter ? "observer" : "\(status.role)"
    }
}

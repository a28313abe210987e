// Node, group and topic metrics under the names used by Strimzi's Prometheus exporters, so that Kafka dashboards work
// unchanged. Metrics ending in `_percent` are ratios from 0 to 1.
//
// Leaders report their partitions, the active controller reports topics, and coordinators report their groups, so
// summing across nodes counts each once.

import Basics
import ClusterImage
import Environment
import Log
import MetadataService
import Partitions
import Raft
import ReplicaManagement

package enum KafkaMetricTable {
    /// The maximum number of per-partition series per metric.
    private static let maxPartitions = 10_000

    package static let all = [traffic, server, log, controller, quorum, topics, groups, bucket, process].flatMap(\.self)

    package static func families(_ sample: NodeSample) -> [MetricFamily] {
        var sample = sample
        sample.partitions.addLabels()
        return MetricTable.families(all, sample: sample)
    }

    private static let process = MetricTable.process.filter { $0.name.hasPrefix("process_") }

    // MARK: Traffic

    private static let traffic: [Metric] = [
        topicCounter("bytesin", help: "Bytes of records from producers.") { $0.receivedBytes },
        topicCounter("bytesout", help: "Bytes of records that consumers have fetched.") { $0.sentBytes },
        topicCounter("messagesin", help: "Records from producers.") { $0.receivedRecords },
        topicCounter("totalproducerequests", help: "Partitions in requests of producers.") { $0.appends },
        topicCounter("failedproducerequests", help: "Partitions in requests of producers that got an error.") {
            $0.failedAppends
        },
        topicCounter("totalfetchrequests", help: "Partitions in requests of consumers.") { $0.fetches },
        topicCounter("failedfetchrequests", help: "Partitions in requests of consumers that got an error.") {
            $0.failedFetches
        },
        .counter("kafka_network_requestmetrics_requests_total", by: "request", help: "Requests by API.") { sample in
            sample.requests.map { LabeledValue($0.name, value: $0.count) }
        },
        .gauge(
            "kafka_network_requestmetrics_totaltimems", by: "request", "quantile",
            help: "Milliseconds from the arrival of a request to its response, since the last scrape."
        ) { sample in
            timedRequests.flatMap { kind, name in
                [0.5, 0.75, 0.95, 0.98, 0.99, 0.999].map { quantile in
                    let seconds = sample.recent.times.histogram(kind).seconds(ofQuantile: quantile) ?? 0
                    return LabeledValue(name, "\(quantile)", value: seconds * 1000)
                }
            }
        },
        .counter("kafka_network_requestmetrics_totaltimems_count", by: "request", help: "Requests with a response.") {
            sample in
            timedRequests.map { LabeledValue($0.name, value: sample.counters.times.histogram($0.kind).count) }
        },
    ]

    private static let timedRequests: [(kind: RequestKind, name: String)] = [
        (.produce, "Produce"), (.fetch, "FetchConsumer"), (.replication, "FetchFollower"),
    ]

    private static func topicCounter(
        _ name: String, help: String, read: @escaping @Sendable (TopicTraffic.Counts) -> Int
    ) -> Metric {
        .counter("kafka_server_brokertopicmetrics_\(name)_total", by: "topic", help: help) { sample in
            sample.traffic.map { LabeledValue($0.topic, value: read($0.counts)) }
        }
    }

    // MARK: Node

    private static let server: [Metric] = [
        .gauge("kafka_server_replicamanager_partitioncount", help: "Replicas on this node.") {
            $0.partitions.all.count
        },
        .gauge("kafka_server_replicamanager_leadercount", help: "Replicas on this node that lead.") {
            $0.partitions.leaderCount
        },
        .gauge(
            "kafka_server_replicamanager_underreplicatedpartitions", help: "Led partitions with replicas out of sync."
        ) {
            $0.partitions.underReplicatedCount
        },
        .gauge(
            "kafka_server_replicamanager_underminisrpartitioncount",
            help: "Led partitions with too few replicas in sync."
        ) {
            $0.partitions.underMinIsrCount
        },
        .gauge(
            "kafka_server_replicamanager_atminisrpartitioncount",
            help: "Led partitions with just enough replicas in sync."
        ) {
            $0.partitions.atMinIsrCount
        },
        .counter("kafka_server_replicamanager_isrshrinks_total", help: "Replicas that left an in-sync set.") {
            $0.replicas.inSyncChanges.shrinkCount
        },
        .counter("kafka_server_replicamanager_isrexpands_total", help: "Replicas that joined an in-sync set.") {
            $0.replicas.inSyncChanges.expansionCount
        },
        .gauge("kafka_server_replicafetchermanager_maxlag", help: "Records that the slowest follower lacks.") {
            $0.partitions.maxFollowerLag
        },
        .gauge("kafka_server_socket_server_metrics_connection_count", by: "listener", help: "Open connections.") {
            sample in
            sample.connections.map { LabeledValue($0.key, value: $0.value) }
        },
        .gauge(
            "kafka_network_socketserver_networkprocessoravgidle_percent", help: "Idle part of the event loops' time."
        ) {
            $0.recent.idleRatio
        },
        .gauge(
            "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent",
            help: "Idle part of the event loops' time: they handle requests, too."
        ) {
            $0.recent.idleRatio
        },
        .gauge("kafka_server_kafkaserver_linux_disk_read_bytes", help: "Bytes that the process read from disks.") {
            $0.usage?.diskReadBytes
        },
        .gauge("kafka_server_kafkaserver_linux_disk_write_bytes", help: "Bytes that the process wrote to disks.") {
            $0.usage?.diskWrittenBytes
        },
    ]

    private static let log: [Metric] = [
        .gauge("kafka_log_logmanager_offlinelogdirectorycount", help: "Log directories that have failed.") { sample in
            sample.replicas.local.directories.count { $0.health.isOffline }
        },
        .gauge(
            "kafka_server_replicamanager_partitionswithlatetransactionscount",
            help: "Partitions with an overdue transaction."
        ) {
            $0.partitions.lateTransactionCount
        },
        replicaGauge("kafka_log_log_size", help: "Bytes of the log.") { $0.size },
        leaderGauge("kafka_cluster_partition_replicascount", help: "Replicas of the partition.") { $1.replicaCount },
        leaderGauge("kafka_cluster_partition_underminisr", help: "1 with too few replicas in sync.") {
            $1.isUnderMinIsr ? 1 : 0
        },
        leaderGauge("kafka_cluster_partition_atminisr", help: "1 with just enough replicas in sync.") {
            $1.isAtMinIsr ? 1 : 0
        },
    ]

    private static let controller: [Metric] = [
        .gauge("kafka_controller_kafkacontroller_activecontrollercount", help: "1 on the active controller.") {
            $0.node.isActiveController
        },
        .gauge(
            "kafka_controller_kafkacontroller_offlinepartitionscount",
            help: "Partitions without a leader, on the active controller."
        ) {
            $0.node.isActiveController ? $0.cluster.partitionsWithoutLeader : 0
        },
        .gauge("kafka_controller_kafkacontroller_activebrokercount", help: "Brokers that serve.") {
            $0.cluster.brokers["active"]
        },
        .gauge("kafka_controller_kafkacontroller_fencedbrokercount", help: "Brokers that are fenced.") {
            $0.cluster.brokers["fenced"]
        },
        .gauge("kafka_controller_kafkacontroller_lastappliedrecordlagms", help: "Age of the metadata in milliseconds.")
        {
            $0.quorum.map { Int($0.lag.wholeMilliseconds) }
        },
        .counter(
            "kafka_controller_controllerstats_uncleanleaderelections_total", help: "Elections of replicas out of sync."
        ) {
            $0.quorum?.uncleanElections
        },
    ]

    // MARK: Partitions

    /// A value for each replica on the node.
    private static func replicaGauge(_ name: String, help: String, read: @escaping @Sendable (PartitionSample) -> Int)
        -> Metric
    {
        .partitionGauge(name, help: help, max: maxPartitions, read: read)
    }

    /// A value for each partition that the node leads.
    private static func leaderGauge(
        _ name: String, help: String, read: @escaping @Sendable (PartitionSample, PartitionSample.Leadership) -> Int
    ) -> Metric {
        .partitionGauge(name, help: help, max: maxPartitions) { partition in
            partition.leadership.map { read(partition, $0) }
        }
    }

    private static let topics: [Metric] = [
        .gauge("kafka_broker_info", by: "id", "address", help: "1 for each broker, on the active controller.") {
            sample -> [LabeledValue<Int>] in
            guard sample.node.isActiveController else { return [] }
            return sample.replicas.image.brokers.values.sorted { $0.id < $1.id }.map { broker in
                LabeledValue("\(broker.id)", broker.endpoints.first.map { "\($0.host):\($0.port)" } ?? "", value: 1)
            }
        },
        .gauge("kafka_topic_partitions", by: "topic", help: "Partitions of the topic, on the active controller.") {
            sample -> [LabeledValue<Int>] in
            guard sample.node.isActiveController else { return [] }
            return sample.replicas.image.topics.values.sorted { $0.name < $1.name }.prefix(maxPartitions)
                .map { LabeledValue($0.name, value: $0.partitions.count) }
        },
        leaderGauge("kafka_topic_partition_current_offset", help: "High watermark.") { partition, _ in
            Int(partition.highWatermark.rawValue)
        },
        leaderGauge("kafka_topic_partition_oldest_offset", help: "Log start offset.") { partition, _ in
            Int(partition.startOffset.rawValue)
        },
        leaderGauge("kafka_topic_partition_replicas", help: "Replicas of the partition.") { $1.replicaCount },
        leaderGauge("kafka_topic_partition_in_sync_replica", help: "Replicas in sync.") { $1.inSyncCount },
        leaderGauge("kafka_topic_partition_under_replicated_partition", help: "1 with replicas out of sync.") {
            $1.isUnderReplicated ? 1 : 0
        },
        leaderGauge("kafka_topic_partition_leader_is_preferred", help: "1 if the first replica leads.") {
            $1.isPreferred ? 1 : 0
        },
    ]

    private static let groups: [Metric] = [
        .gauge(
            "kafka_consumergroup_current_offset", by: "consumergroup", "topic", "partition",
            help: "Offset that the group has committed."
        ) { sample in
            sample.lags.compactMap { lag in
                lag.committed.map { offset in
                    LabeledValue(
                        lag.group, lag.partition.topic, "\(lag.partition.partition)", value: Int(offset.rawValue))
                }
            }
        },
        .gauge(
            "kafka_consumergroup_lag", by: "consumergroup", "topic", "partition",
            help: "Records that the group has not committed."
        ) { sample in
            sample.lags.map {
                LabeledValue($0.group, $0.partition.topic, "\($0.partition.partition)", value: $0.records)
            }
        },
    ]
}

// Metrics of replication, the metadata quorum, groups and the process.

import Basics
import ClusterImage
import Environment
import MetadataService
import ReplicaManagement

extension MetricTable {
    static let replication: [Metric] = [
        .gauge(
            "martlet_partitions_under_replicated", help: "Partitions that this node leads with replicas out of sync."
        ) {
            $0.partitions.underReplicatedCount
        },
        .gauge(
            "martlet_partitions_under_min_isr",
            help: "Partitions that this node leads and that refuse writes with acks=all."
        ) {
            $0.partitions.underMinIsrCount
        },
        .gauge(
            "martlet_replica_lag_records", help: "Records that the slowest follower of a partition of this node lacks."
        ) {
            $0.partitions.maxFollowerLag
        },
        .counter("martlet_replicated_bytes_total", help: "Bytes of records that followers have fetched.") {
            $0.counters.replicatedBytes
        },
        .counter("martlet_isr_shrinks_total", help: "Replicas that left the in-sync set of a partition of this node.") {
            $0.replicas.inSyncChanges.shrinkCount
        },
        .counter("martlet_isr_expands_total", help: "Replicas that joined the in-sync set of a partition of this node.")
        {
            $0.replicas.inSyncChanges.expansionCount
        },
    ]

    static let cluster: [Metric] = [
        .gauge("martlet_partitions_offline", help: "Partitions of the cluster without a leader, as this node knows.") {
            $0.cluster.partitionsWithoutLeader
        },
        .gauge(
            "martlet_replicas_missing", by: "broker",
            help: "Partitions of the cluster whose replica on a broker is not in sync, as this node knows."
        ) { sample in
            sample.replicas.image.brokers.keys.sorted().map {
                LabeledValue("\($0)", value: sample.cluster.missingReplicas[$0] ?? 0)
            }
        },
        .gauge("martlet_brokers", by: "state", help: "Registered brokers by their state, as this node knows.") {
            sample in
            sample.cluster.brokers.sorted { $0.key < $1.key }.map { LabeledValue($0.key, value: $0.value) }
        },
        .gauge("martlet_controller_active", help: "1 if this node has the active controller.") {
            $0.node.isActiveController
        },
        .gauge(
            "martlet_feature_waiting", by: "feature", "until",
            help: "1 for a feature that the cluster does not offer until all nodes have it, else 0."
        ) { sample in
            let waiting = sample.node.blockedFeatures.confirmed
            return ClusterFeature.allCases.map { feature in
                let end = waiting.first { $0.feature == feature }?.gap.enablingCondition
                return LabeledValue(feature.name, end ?? "", value: end == nil ? 0 : 1)
            }
        },
        .counter(
            "martlet_unclean_elections_total",
            help: "Leaders that were not in sync, elected by the controller of this node."
        ) {
            $0.quorum?.uncleanElections
        },
        .gauge(
            "martlet_metadata_lag_seconds",
            help: "How old the metadata of this node are; 0 while it follows the quorum."
        ) {
            $0.quorum?.lag
        },
        .gauge(
            "martlet_quorum_voter_silence_seconds", by: "voter",
            help: "Time since a voter has followed this node, if it leads the metadata quorum."
        ) { sample in (sample.quorum?.timeSinceVoterFetch ?? []).map { LabeledValue("\($0.voter)", value: $0.time) } },
        .gauge("martlet_quorum_epoch", help: "Epoch of the metadata quorum. It rises with each election.") {
            $0.quorum.map { Int($0.epoch.rawValue) }
        },
        .gauge("martlet_quorum_end_offset", help: "End of the metadata log on this node.") {
            $0.quorum.map { Int($0.endOffset.rawValue) }
        },
        .gauge(
            "martlet_quorum_high_watermark", help: "End of the committed part of the metadata log, as this node knows."
        ) {
            $0.quorum.map { Int($0.highWatermark.rawValue) }
        },
        .histogram(
            "martlet_quorum_commit_seconds",
            help: "Time until records of the metadata log were committed, on their leader."
        ) {
            $0.quorum?.commitLatency
        },
    ]

    static let groups: [Metric] = [
        .gauge("martlet_groups", by: "state", help: "Groups by their state, on the node of their coordinator.") {
            sample in
            sample.groupStates.map { LabeledValue($0.key, value: $0.value) }
        },
        .gauge(
            "martlet_transactions", by: "state",
            help: "Transactional ids by their state, on the node of their coordinator."
        ) {
            sample in
            sample.transactionStates.map { LabeledValue($0.key, value: $0.value) }
        },
        .gauge(
            "martlet_late_transactions",
            help: "Partitions with a transaction that should have ended long ago: readers of committed records wait."
        ) { $0.partitions.lateTransactionCount },
        .gauge(
            "martlet_group_lag_records", by: "group", "topic",
            help: "Records that a group has not committed; where it has committed nothing, all."
        ) { sample in sample.topicLags.map { LabeledValue($0.group, $0.topic, value: $0.records) } },
        .gauge(
            "martlet_group_unbegun_records", by: "group", "topic",
            help: "The part of the lag in partitions in which a group has committed nothing."
        ) { sample in sample.topicLags.map { LabeledValue($0.group, $0.topic, value: $0.recordsWithoutCommit) } },
        .gauge(
            "martlet_group_lag_seconds", by: "group", "topic",
            help: "Age of the oldest record that a group has not committed."
        ) { sample in
            sample.topicLags.compactMap { lag in lag.age.map { LabeledValue(lag.group, lag.topic, value: $0) } }
        },
        .gauge(
            "martlet_group_standstill_seconds", by: "group", "topic",
            help:
                "Time for which a group has committed nothing in a partition, though records wait; 0 an hour after its last member."
        ) { sample in sample.topicLags.map { LabeledValue($0.group, $0.topic, value: $0.stallTime) } },
    ]

    /// Standard Prometheus process metrics, plus build and open-file metrics.
    static let process: [Metric] = [
        .gauge("martlet_build_info", by: "version", help: "1, with the version of the program.") { _ in
            [LabeledValue(programVersion, value: 1)]
        },
        .gauge("martlet_open_files", help: "Open files of the process, connections among them.") {
            $0.openFiles?.count
        },
        .gauge("martlet_open_files_max", help: "Files that the system lets the process open.") { $0.openFiles?.limit },
        .gauge("process_open_fds", help: "Open files of the process.") { $0.openFiles?.count },
        .gauge("process_max_fds", help: "Files that the system lets the process open.") { $0.openFiles?.limit },
        .gauge("process_resident_memory_bytes", help: "Memory of the process.") { $0.usage?.residentBytes },
        .counter("process_cpu_seconds_total", help: "Time of processors that the process has used.") {
            $0.usage?.cpuTime
        },
        .gauge("process_start_time_seconds", help: "Start of the process, in seconds since 1970.") {
            $0.usage.map { Double($0.startedAt.milliseconds) / 1000 }
        },
    ]
}

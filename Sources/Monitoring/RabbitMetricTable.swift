// The metrics under the names that dashboards and alerts for RabbitMQ ask for, as the page /metrics/rabbitmq has them.

import Basics
import Environment
import Log
import Metadata
import Replicas
import Synchronization

package enum RabbitMetricTable {
    package static func families(_ sample: NodeSample) -> [MetricFamily] {
        MetricTable.families(identity + resources + clients + queues + events, sample) + [sizes(sample.amqpOrIdle)]
    }

    private static let identity: [Metric] = [
        .gauge(
            "rabbitmq_identity_info", by: "rabbitmq_node", "rabbitmq_cluster", "rabbitmq_cluster_permanent_id", "rabbitmq_endpoint",
            help: "1, with the names of the node and of its cluster."
        ) { sample in
            let cluster = sample.node.identity.clusterId
            return [LabeledValue("martlet@\(sample.node.nodeId)", cluster, cluster, "aggregated", value: 1)]
        },
        .gauge("rabbitmq_build_info", by: "rabbitmq_version", "erlang_version", help: "1, with the version of the program.") { _ in
            [LabeledValue("Martlet \(programVersion)", "none", value: 1)]
        },
        .gauge("rabbitmq_erlang_uptime_seconds", "Time since the start of the process.") { sample in
            sample.usage.map { (sample.node.wallClock.milliseconds - $0.startedAt.milliseconds) / 1000 }
        },
    ]

    private static let resources: [Metric] = [
        .gauge("rabbitmq_process_resident_memory_bytes", "Memory of the process.") { $0.usage?.residentBytes },
        .gauge("rabbitmq_resident_memory_limit_bytes", "Memory that the process may use.") { $0.node.environment.memoryBytes },
        .gauge("rabbitmq_process_open_fds", "Open files of the process.") { $0.openFiles?.count },
        .gauge("rabbitmq_process_max_fds", "Files that the system lets the process open.") { $0.openFiles?.limit },
        .gauge("rabbitmq_disk_space_available_bytes", "Free bytes of the fullest disk.") { $0.replicas.fullestDisk?.free },
        .gauge("rabbitmq_disk_space_available_limit_bytes", "Free bytes at which publishers wait.") {
            $0.replicas.fullestDisk?.reserve
        },
        .gauge("rabbitmq_alarms_memory_used_watermark", "1 while publishers wait for memory.") { $0.amqpOrIdle.lacksMemory },
        .gauge("rabbitmq_alarms_free_disk_space_watermark", "1 while publishers wait for room on a disk.") {
            $0.amqpOrIdle.lacksDisk
        },
        .gauge("rabbitmq_alarms_file_descriptor_limit", "1 while connections are refused for lack of files.") {
            $0.openFiles.map { !$0.hasRoomForClients }
        },
        .gauge("rabbitmq_unreachable_cluster_peers_count", "Brokers that are fenced.") { $0.cluster.brokers["fenced"] },
    ]

    private static let clients: [Metric] = [
        .gauge("rabbitmq_connections", "Open connections of AMQP.") { $0.amqpOrIdle.connections },
        .gauge("rabbitmq_channels", "Open channels.") { $0.amqpOrIdle.channels },
        .gauge("rabbitmq_consumers", "Consumers.") { $0.amqpOrIdle.consumers },
        .gauge("rabbitmq_global_consumers", by: "protocol", help: "Consumers.") { [amqp($0.amqpOrIdle.consumers)] },
        .gauge("rabbitmq_global_publishers", by: "protocol", help: "Channels that have published.") {
            [amqp($0.amqpOrIdle.publishers)]
        },
    ]

    private static let queues: [Metric] = [
        .gauge("rabbitmq_queues", "Queues that this node leads.") { $0.amqpOrIdle.queues.count },
        messages("rabbitmq_queue_messages_ready", "Messages that wait for a consumer.") { $0.ready },
        messages("rabbitmq_queue_messages_unacked", "Messages that consumers hold.") { $0.unacknowledged },
        messages("rabbitmq_queue_messages", "Messages that are ready or held.") { $0.ready + $0.unacknowledged },
        .gauge("rabbitmq_queue_consumers", by: "vhost", "queue", help: "Consumers of a queue.") {
            $0.amqpOrIdle.perQueue(\.consumers)
        },
    ]

    private static let events: [Metric] =
        AmqpSample.Event.allCases.map { event in
            let help = "The events '\(event.rawValue.replacing("_", with: " "))' since the start of the node."
            guard event.isOfMessages else { return .counter("rabbitmq_\(event.rawValue)_total", help) { $0.amqpOrIdle[event] } }
            return .counter("rabbitmq_global_messages_\(event.rawValue)_total", by: "protocol", help: help) {
                [amqp($0.amqpOrIdle[event])]
            }
        } + [
            .counter("rabbitmq_global_messages_delivered_total", by: "protocol", help: "Messages that clients have got.") {
                [amqp($0.amqpOrIdle[.delivered, .deliveredAsDone, .got, .gotAsDone])]
            },
            .counter("rabbitmq_channel_messages_unroutable_dropped_total", "Messages that no queue has got.") {
                $0.amqpOrIdle[.dropped]
            },
            .counter("rabbitmq_channel_messages_unroutable_returned_total", "Messages that no queue has got, and that went back.") {
                $0.amqpOrIdle[.returned]
            },
        ]

    private static func amqp(_ value: Int) -> LabeledValue<Int> { LabeledValue("amqp091", value: value) }

    /// A node without queues says 0.
    private static func messages(_ name: String, _ help: String, _ read: @escaping @Sendable (AmqpSample.Queue) -> Int) -> Metric {
        .gauge(name, by: "vhost", "queue", help: help) { sample in
            sample.amqpOrIdle.queues.isEmpty ? [LabeledValue("", "", value: 0)] : sample.amqpOrIdle.perQueue(read)
        }
    }

    private static func sizes(_ sample: AmqpSample) -> MetricFamily {
        // As Prometheus 3 writes these numbers, and the dashboard names them.
        let bounds = ["100.0", "1000.0", "10000.0", "100000.0", "1e+06", "1e+07", "5e+07", "1e+08", "+Inf"]
        let buckets = bounds.enumerated().map {
            MetricSample(suffix: "_bucket", labels: "le=\"\($1)\"", value: "\(sample.sizes.prefix($0 + 1).reduce(0, +))")
        }
        let sums = [("_sum", sample.sizeSum), ("_count", sample.sizes.reduce(0, +))].map {
            MetricSample(suffix: $0, value: "\($1)")
        }
        return MetricFamily(
            name: "rabbitmq_message_size_bytes", kind: .histogram, help: "Bodies of messages.", samples: buckets + sums)
    }
}

extension NodeSample {
    fileprivate var amqpOrIdle: AmqpSample { amqp ?? AmqpSample() }
}

extension ReplicaService {
    /// Its free bytes, and those below which appends are rejected.
    package var fullestDisk: (free: Int, reserve: Int)? {
        local.folders.map { ($0.health.freeBytes.load(ordering: .relaxed), $0.health.limits.reserve) }.min { $0.0 < $1.0 }
    }
}

// AMQP metrics. Each broker reports its own clients and the queues that it leads.

extension MetricTable {
    static let amqp: [Metric] = [
        .gauge("martlet_amqp_connections", help: "Open connections of AMQP.") { $0.amqp?.connections },
        .gauge(
            "martlet_amqp_blocked_connections",
            help: "Connections whose publishes wait for memory or for room on a disk."
        ) {
            $0.amqp?.blockedConnections
        },
        .gauge("martlet_amqp_channels", help: "Open channels.") { $0.amqp?.channels },
        .gauge("martlet_amqp_consumers", help: "Consumers of the channels of this node.") { $0.amqp?.consumers },
        .counter("martlet_amqp_messages_total", by: "event", help: "What has happened to messages at this node.") {
            sample in
            guard let amqp = sample.amqp else { return [] as [LabeledValue<Int>] }
            return AmqpSample.Event.allCases.filter(\.isMessageEvent).map { LabeledValue($0.rawValue, value: amqp[$0]) }
        },
        .gauge("martlet_amqp_queue_ready_messages", by: "vhost", "queue", help: "Messages that wait for a consumer.") {
            $0.amqp?.perQueue(\.ready) ?? []
        },
        .gauge("martlet_amqp_queue_unacked_messages", by: "vhost", "queue", help: "Messages that consumers hold.") {
            $0.amqp?.perQueue(\.unacknowledged) ?? []
        },
        .gauge(
            "martlet_amqp_queue_consumers", by: "vhost", "queue",
            help: "Consumers of a queue, those of Kafka among them."
        ) {
            $0.amqp?.perQueue(\.consumers) ?? []
        },
        .counter(
            "martlet_amqp_queue_dead_letters_total", by: "vhost", "queue",
            help: "Messages that a queue has given to its dead-letter exchange, since this node leads it."
        ) { sample in
            // Omit the total for unlabeled queues: that set changes between scrapes, so the total is not monotonic.
            sample.amqp?.perQueue(\.deadLetters).filter { $0.labels != ["", ""] } ?? []
        },
    ]
}

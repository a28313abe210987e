// What a broker says of itself: to a survey, in the fields of RabbitMQ's management API, and to the metrics.

import Basics
import Configuration
import Environment
import Metadata
import Monitoring
import Operations
import Replicas

extension AmqpHost {
    /// The weight of a list of connections, channels or consumers: some 10,000 of them. Deliveries wait behind the mail with it.
    private static let listWeightMax = 32 << 20

    /// The names of the measures in `message_stats` and `churn_rates`, with the events that they count.
    static let messageMeasures: KeyValuePairs<String, [AmqpSample.Event]> = [
        "publish": [.received], "confirm": [.confirmed], "deliver": [.delivered], "deliver_no_ack": [.deliveredAsDone],
        "get": [.got],
        "get_no_ack": [.gotAsDone], "get_empty": [.gotNothing], "deliver_get": [.delivered, .deliveredAsDone, .got, .gotAsDone],
        "redeliver": [.redelivered], "ack": [.acknowledged], "drop_unroutable": [.dropped], "return_unroutable": [.returned],
    ]
    static let churnMeasures: KeyValuePairs<String, [AmqpSample.Event]> = [
        "connection_created": [.connectionOpened], "connection_closed": [.connectionClosed], "channel_created": [.channelOpened],
        "channel_closed": [.channelClosed], "queue_declared": [.queueDeclared], "queue_created": [.queueCreated],
        "queue_deleted": [.queueDeleted],
    ]

    static func name(of node: NodeId) -> FieldValue { .text("martlet@\(node)") }

    func report(_ question: FieldTable) -> FieldTable {
        var report: FieldTable = [:]
        if let wanted = question["queues"] {
            let queues =
                wanted.isTrue
                ? Array(table.queues.values) : [wanted.string.flatMap { Uuid($0) }.flatMap { table.queues[$0] }].compactMap(\.self)
            report["queues"] = .list(queues.compactMap(figures))
        }
        if let wanted = question["connections"]?.table {
            report["connections"] = AmqpHost.list(connections(like: wanted), \.report)
        }
        if let wanted = question["channels"]?.table {
            report["channels"] = AmqpHost.list(connections(like: wanted).flatMap(\.sortedChannels), \.report)
        }
        if let wanted = question["consumers"] {
            let queue = wanted.string.flatMap { Uuid($0) }
            let all = connections.flatMap(\.sortedChannels).flatMap(\.consumers.values).filter {
                queue == nil || $0.handle.queue.id == queue
            }
            report["consumers"] = AmqpHost.list(all.sorted { $0.terms.id < $1.terms.id }, \.report)
        }
        if question["node"] != nil { report["node"] = .table(nodeReport) }
        if let wanted = question["requester"]?.table {
            report["requester"] = .bool(table.hosts[wanted["vhost"]?.name ?? ""]?.replyChannels[wanted["name"]?.name ?? ""] != nil)
        }
        if let order = question["close"]?.table {
            let named = connections(like: order)
            for client in named { client.end(.failed(AmqpError(.connectionForced, order["reason"]?.string ?? ""))) }
            report["closed"] = .long(named.count)
        }
        return report
    }

    private func connections(like wanted: FieldTable) -> [AmqpClient] {
        connections.filter { client in
            (wanted["user"].map { $0.name == client.terms.user } ?? true) && (wanted["name"].map { $0 == client.name } ?? true)
        }
    }

    private static func list<Item>(_ items: [Item], _ report: (Item) -> FieldTable) -> FieldValue {
        var (rows, weight) = ([FieldTable](), 0)
        for item in items where weight < listWeightMax {
            rows.append(report(item))
            weight += rows[rows.count - 1].weight
        }
        return .list(rows)
    }

    private func figures(of queue: QueueDefinition) -> FieldTable? {
        guard let length = leaders.length(of: queue) else { return nil }
        let (traffic, now) = (queue.knownTraffic ?? QueueTraffic(), loop.now)
        let stats = [
            traffic.published.fields("publish", at: now), traffic.delivered.fields("deliver_get", at: now),
            traffic.redelivered.fields("redeliver", at: now), traffic.acknowledged.fields("ack", at: now),
        ].reduce([:], +)
        let growth = ((stats.rate("publish") - traffic.finished.fields("", at: now).rate("")) * 10).rounded() / 10
        var table: FieldTable = [
            "id": .text("\(queue.id)"), "consumers": .long(length.consumers), "message_stats": .table(stats),
            "active": leaders.activeConsumer(of: queue).map { .text($0) } ?? .void,
        ]
        if traffic.lastUse != .distantFuture, case let idle = now - traffic.lastUse, idle > .seconds(5) {
            table["idle_since"] = .text(
                TimeExpression.text(Timestamp(milliseconds: node.wallClock.milliseconds - idle.wholeMilliseconds)))
        }
        return table + .measure("messages", length.ready + length.unacknowledged, rate: growth)
            + .measure("messages_ready", length.ready, rate: growth)
            + .measure("messages_unacknowledged", length.unacknowledged, rate: 0)
    }

    private func measures(_ names: KeyValuePairs<String, [AmqpSample.Event]>) -> FieldValue {
        .table(
            names.reduce([:]) { all, pair in
                all + .sum([pair.key], of: pair.value.compactMap { meters[$0]?.fields(pair.key, at: loop.now) })
            })
    }

    private var nodeReport: FieldTable {
        let (usage, files, disk) = (node.environment.usage(), node.environment.fileSystem.openFiles, context.replicas.fullestDisk)
        let (channels, management) = (connections.flatMap(\.sortedChannels), node.configuration.managementListener)
        let listeners =
            node.configuration.amqpListeners.map { ($0.name == "AMQP" ? "amqp" : "amqp/ssl", $0) }
            + (management.map { [("http", $0)] } ?? [])
        return [
            "name": AmqpHost.name(of: nodeId), "running": .bool(true), "mem_used": .long(usage?.residentBytes ?? 0),
            "mem_limit": .long(node.environment.memoryBytes), "mem_alarm": .bool(messageMemory.isExceeded),
            "disk_free": .long(disk?.free ?? 0), "disk_free_limit": .long(disk?.reserve ?? 0),
            "disk_free_alarm": .bool(disk.map { $0.free < $0.reserve } ?? false), "fd_used": .long(files?.count ?? 0),
            "fd_total": .long(files?.limit ?? 0), "sockets_used": .long(connections.count),
            "sockets_total": .long(files?.limit ?? 0),
            "uptime": .long(usage.map { Int(node.wallClock.milliseconds - $0.startedAt.milliseconds) } ?? 0),
            "processors": .long(node.environment.loops.count), "connections": .long(connections.count),
            "channels": .long(channels.count),
            "consumers": .long(channels.reduce(0) { $0 + $1.consumers.count }), "message_stats": measures(AmqpHost.messageMeasures),
            "churn_rates": measures(AmqpHost.churnMeasures),
            "listeners": .list(
                listeners.map { name, listener in
                    [
                        "node": AmqpHost.name(of: nodeId), "protocol": .text(name), "port": .long(Int(listener.port)),
                        "ip_address": .text(listener.isEverywhere ? "::" : listener.host),
                    ]
                }),
        ]
    }

    var sample: AmqpSample {
        var sample = sizes
        let (clients, channels) = (connections, connections.flatMap(\.sortedChannels))
        (sample.events, sample.connections, sample.blockedConnections) = (
            meters.mapValues(\.count), clients.count, clients.count(where: \.isBlocked)
        )
        (sample.channels, sample.publishers) = (channels.count, channels.count { $0.published.count > 0 })
        sample.consumers = channels.reduce(0) { $0 + $1.consumers.count }
        (sample.lacksMemory, sample.lacksDisk) = (messageMemory.isExceeded, !diskAlarms.isEmpty)
        sample.stalls = stalls
        sample.queues = table.queues.values.compactMap(leaders.length)
        return sample
    }
}

extension AmqpClient {
    var name: FieldValue { .text(terms.origin.map { "\($0.peer) -> \($0.own)" } ?? "") }

    fileprivate var ends: FieldTable {
        ["peer_host": .text(terms.origin?.peer.host ?? ""), "peer_port": .long(Int(terms.origin?.peer.port ?? 0))]
    }

    fileprivate var owner: FieldTable {
        ["node": AmqpHost.name(of: host.nodeId), "user": .text(terms.user), "vhost": .text(terms.virtualHost)]
    }

    fileprivate var report: FieldTable {
        guard let origin = terms.origin else { return [:] }
        return owner + ends + [
            "name": name, "state": .text(isBlocked ? "blocked" : "running"), "type": .text("network"),
            "protocol": .text("AMQP 0-9-1"),
            "host": .text(origin.own.host), "port": .long(Int(origin.own.port)), "ssl": .bool(origin.isEncrypted),
            "auth_mechanism": .text(origin.mechanism), "timeout": .long(origin.heartbeatSeconds),
            "frame_max": .long(terms.frameMax),
            "channel_max": .long(terms.channelsMax), "channels": .long(sortedChannels.count),
            "connected_at": .long(Int(origin.time.milliseconds)), "client_properties": .table(origin.properties),
        ] + (origin.properties["connection_name"].map { ["user_provided_name": $0] } ?? [:])
    }
}

extension AmqpChannel {
    fileprivate var name: FieldValue { .text("\(client.name.string ?? "") (\(number))") }

    fileprivate var report: FieldTable {
        client.owner + [
            "name": name, "number": .long(Int(number)), "state": .text(client.isBlocked ? "flow" : "running"),
            "connection_details": .table(["name": client.name] + client.ends), "confirm": .bool(mode == .confirming),
            "transactional": .bool(mode == .transactional), "prefetch_count": .long(prefetch.each),
            "global_prefetch_count": .long(prefetch.all), "consumer_count": .long(consumers.count),
            "messages_unacknowledged": .long(held.count), "messages_unconfirmed": .long(mode == .confirming ? openCount : 0),
            "messages_uncommitted": .long(uncommittedMessages.count),
            "acks_uncommitted": .long(uncommittedAcknowledgements.reduce(0) { $0 + $1.deliveries.count }),
            "message_stats": .table(
                published.fields("publish", at: host.loop.now) + delivered.fields("deliver_get", at: host.loop.now)),
        ]
    }
}

extension Consumer {
    fileprivate var report: FieldTable {
        let (client, queue) = (channel.client, handle.queue)
        let details: FieldTable = ["name": channel.name, "number": .long(Int(channel.number)), "connection_name": client.name]
        return [
            "id": .text("\(channel.host.nodeId) \(terms.id)"), "consumer_tag": .text(tag),
            "ack_required": .bool(needsAcknowledgements),
            "exclusive": .bool(terms.isExclusive), "prefetch_count": .long(terms.prefetch), "arguments": .table(arguments),
            "consumer_timeout": .long(channel.host.node.configuration.int("martlet.amqp.consumer.timeout.ms")),
            "queue": .table(["name": .text(queue.name), "vhost": .text(queue.declaration.host)]),
            "channel_details": .table(details + client.ends + client.owner.without("vhost")),
        ]
    }
}

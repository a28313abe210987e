// All screens by the last part of their address.

enum Screens {
    private typealias Show = @Sendable (Visit) throws -> Reply

    /// The screens that need only the management API.
    private static let amqp: [String: Show] = [
        "queues": QueueList.show, "queue": QueuePage.show, "queue-messages": QueueForms.messages, "queue-publish": PublishPage.show,
        "queue-bind": BindingForms.bind, "queue-move": QueueForms.move, "queue-purge": QueueForms.purge,
        "exchanges": ExchangePages.list, "exchange": ExchangePages.show, "exchange-publish": PublishPage.show,
        "exchange-bind": BindingForms.bind, "amqp-connections": AmqpClientPages.connections,
        "amqp-channels": AmqpClientPages.channels,
    ]

    /// The screens that need a Kafka client.
    private static let kafka: [String: Show] = [
        "": Overview.show,
        "topics": TopicList.show, "new-topic": TopicCreation.show, "topic": TopicRecords.show, "record": RecordPage.show,
        "topic-partitions": TopicDetails.partitions, "topic-groups": TopicDetails.groups, "topic-settings": TopicDetails.settings,
        "topic-produce": ProducePage.show, "topic-delete": TopicRemoval.delete, "topic-empty": TopicRemoval.empty,
        "dead-letters": DeadLetterPages.show, "topic-delayed": DelayedPage.show,
        "groups": GroupList.show, "group": GroupPage.show, "group-offsets": GroupOffsets.show,
        "share-group": ShareGroupPage.show,
        "brokers": BrokerPages.list, "broker": BrokerPages.show, "balance": BalancePage.show,
        "events": EventPages.show, "clients": ConnectionPages.list, "client-metrics": ClientMetricsPages.list,
        "client": ClientMetricsPages.show,
        "transactions": TransactionPages.list, "transaction": TransactionPages.show,
        "access": AccessPages.rules, "users": AccessPages.users, "quotas": AccessPages.quotas,
    ]

    static func exists(_ name: String) -> Bool { amqp[name] != nil || kafka[name] != nil }

    static func reply(to visit: Visit) throws -> Reply {
        if let show = amqp[visit.screen] { return try show(visit) }
        guard let show = kafka[visit.screen] else { throw Problem("There is no such page.", status: 404) }
        guard visit.person.hasKafkaAccess else {
            if visit.screen.isEmpty { return .redirect("queues") }
            throw Problem(
                "This page needs access to the Kafka cluster. Your user can open only the pages under Queues.", status: 403)
        }
        return try show(visit)
    }
}

// All screens by the last part of their address.

enum Screens {
    private typealias Show = @Sendable (Visit) throws -> Reply

    private static let all: [String: Show] = [
        "": Overview.show,
        "topics": TopicList.show, "new-topic": TopicCreation.show, "topic": TopicRecords.show, "record": RecordPage.show,
        "topic-partitions": TopicDetails.partitions, "topic-groups": TopicDetails.groups, "topic-settings": TopicDetails.settings,
        "topic-produce": ProducePage.show, "topic-delete": TopicRemoval.delete, "topic-empty": TopicRemoval.empty,
        "dead-letters": DeadLetterPages.show, "topic-delayed": DelayedPage.show,
        "groups": GroupList.show, "group": GroupPage.show, "group-offsets": GroupOffsets.show,
        "share-group": ShareGroupPage.show,
        "queues": QueueList.show, "queue": QueuePage.show, "queue-messages": QueueForms.messages, "queue-publish": PublishPage.show,
        "queue-bind": BindingForms.bind, "queue-move": QueueForms.move, "queue-purge": QueueForms.purge,
        "exchanges": ExchangePages.list, "exchange": ExchangePages.show, "exchange-publish": PublishPage.show,
        "exchange-bind": BindingForms.bind, "amqp-connections": AmqpClientPages.connections,
        "amqp-channels": AmqpClientPages.channels,
        "brokers": BrokerPages.list, "broker": BrokerPages.show, "balance": BalancePage.show,
        "events": EventPages.show, "clients": ConnectionPages.list, "client-metrics": ClientMetricsPages.list,
        "client": ClientMetricsPages.show,
        "transactions": TransactionPages.list, "transaction": TransactionPages.show,
        "access": AccessPages.rules, "users": AccessPages.users, "quotas": AccessPages.quotas,
    ]

    static func exists(_ name: String) -> Bool { all[name] != nil }

    static func reply(to visit: Visit) throws -> Reply {
        guard let show = all[visit.screen] else { throw Problem("There is no such page.", status: 404) }
        return try show(visit)
    }
}

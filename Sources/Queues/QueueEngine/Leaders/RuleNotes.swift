// Names the rules of a queue that do not bind all of its consumers, for `queue describe` and `doctor`.

struct RuleNotes {
    let settings: QueueSettings
    /// Nil while no AMQP or JMS client uses the queue.
    let machine: WorkQueue?
    let hasShareConsumers: Bool

    var texts: [String] {
        let consumers = machine?.consumers ?? ConsumerList()
        let hasExclusiveConsumer = consumers.contains { $0.options.isExclusive || $0.options.isStandby }
        let notes: [(applies: Bool, text: String)] = [
            (
                settings.isOrderedByKey,
                "martlet.share.key.order.enable orders only Kafka consumers; AMQP and JMS consumers need message groups"
            ),
            (
                settings.limitsRecordsPerMember && !consumers.isEmpty,
                "martlet.share.member.max.records limits only Kafka consumers; AMQP and JMS consumers set their own prefetch"
            ),
            (
                hasShareConsumers && settings.hasPriorities,
                "Kafka consumers get priority order only among the oldest share.partition.max.record.locks messages"
            ),
            (
                hasShareConsumers && hasExclusiveConsumer && !settings.hasSingleActiveConsumer,
                "an exclusive consumer does not exclude Kafka consumers; use a single active consumer"
            ),
            (
                hasShareConsumers && machine?.selection.hasGroups ?? false,
                "Kafka consumers ignore message groups, and can take any group's messages"
            ),
        ]
        return notes.filter(\.applies).map(\.text)
    }
}

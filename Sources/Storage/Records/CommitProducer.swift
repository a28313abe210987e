/// Tells the transactions that brokers run for atomic AMQP and JMS commits from those of Kafka clients.
package enum CommitProducer {
    /// The prefix of their transactional IDs, which clients cannot use.
    package static let idPrefix = "__martlet-commit-"
    /// Sets a commit's producer ID apart from allocated ones, which have 40 bits, and from mirrored ones.
    package static let flag: Int64 = 1 << 62

    package static func matches(_ producerId: Int64) -> Bool { producerId >> 48 == flag >> 48 }
}

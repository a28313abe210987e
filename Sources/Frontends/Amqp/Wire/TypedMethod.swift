// Methods that JMS needs and AMQP 0-9-1 lacks. They cannot arrive in frames.

enum TypedMethod: Sendable {
    /// Sets the limit on one consumer's unacked messages, or that of the next consumers. -1 allows no deliveries. There
    /// is no response.
    case setPrefetch(Int, consumer: ShortString?)
    /// Responds after the deliveries that the consumer can get now.
    case drain(consumer: ShortString)
    /// Responds when earlier publishes and acknowledgements are stored.
    case flush
    /// The application has not seen the deliveries after this tag, so requeueing them is not counted. There is no
    /// response.
    case limitSeen(to: UInt64)
}

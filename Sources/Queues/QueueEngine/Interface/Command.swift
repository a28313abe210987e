// The input of a `QueueSession`: operations on numbered channels. A channel runs its operations in order.

package import AmqpEncoding

package struct Command: Sendable {
    /// Channel 0 stands for the session itself.
    package let channel: UInt16
    package let operation: QueueOperation
    package let ticket: ReplyTicket
    /// The memory that the front end has charged for the command. `SessionStatus.handledBytes` returns it. For a run of
    /// several messages, it must be the sum of their `pendingBytes`.
    package let byteCount: Int

    package init(_ operation: QueueOperation, on channel: UInt16, ticket: ReplyTicket, byteCount: Int) {
        self.channel = channel
        self.operation = operation
        self.ticket = ticket
        self.byteCount = byteCount
    }
}

/// Returned with a command's response or error.
package struct ReplyTicket: Hashable, Sendable {
    /// Has a meaning only for the front end.
    package let tag: UInt32
    package let wantsResponse: Bool

    package init(tag: UInt32 = 0, wantsResponse: Bool) {
        self.tag = tag
        self.wantsResponse = wantsResponse
    }
}

/// Each operation gets a `SessionResponse` unless its comment says otherwise. Large cases are indirect, so that commands
/// are cheap to copy.
package enum QueueOperation: Sendable {
    /// Closes the session. Only for channel 0.
    case close
    case openChannel, closeChannel
    /// Frees the number of a channel after `SessionEvent.channelFailed`. There is no response.
    case confirmChannelFailure
    /// Has no effect other than its response.
    case ping
    /// Fails with this error when its turn comes.
    indirect case refuse(QueueError)

    indirect case declareExchange(ExchangeDeclaration)
    case deleteExchange(ShortString, ifUnused: Bool)
    indirect case declareQueue(QueueDeclaration)
    case purge(ShortString)
    case deleteQueue(ShortString, ifUnused: Bool, ifEmpty: Bool)
    indirect case bind(BindingDeclaration)
    indirect case unbind(BindingDeclaration)

    /// Publishes a nonempty run of messages. There is no response, but each message may get a confirm.
    indirect case publish(Publication, ArraySlice<Message>)
    /// Fails because the front end has discarded a body that exceeds the maximum message size.
    indirect case publishOversized(Publication, bodyBytes: UInt64)
    case selectConfirms, selectTransactions, commit, rollback
    /// Responds when earlier publishes and acknowledgements are stored.
    case flush

    /// Limits the unacked messages of each new consumer, or of all the channel's consumers together.
    case setPrefetch(Prefetch, isShared: Bool)
    /// Changes the prefetch of one consumer. There is no response.
    case setConsumerPrefetch(Prefetch, tag: ShortString)
    indirect case consume(Subscription)
    case cancel(tag: ShortString)
    /// Responds after the deliveries that the consumer can get now.
    case drain(tag: ShortString)
    case get(ShortString, needsAcknowledgement: Bool)
    /// There is no response.
    case acknowledge(Acknowledgement)
    /// Requeues all unacked messages.
    case recover
    /// The application has not seen the deliveries after this tag, so requeueing them is not counted. There is no
    /// response.
    case limitSeen(to: UInt64)

    var isPublish: Bool {
        switch self {
        case .publish, .publishOversized: true
        default: false
        }
    }
}

/// Where messages are published to.
package struct Publication: Equatable, Sendable {
    package let exchange: ShortString
    package let key: ShortString
    /// A message that reaches no queue is returned to its publisher.
    package let isMandatory: Bool

    package init(exchange: ShortString, key: ShortString, isMandatory: Bool) {
        self.exchange = exchange
        self.key = key
        self.isMandatory = isMandatory
    }
}

/// Settles deliveries.
package struct Acknowledgement: Sendable {
    package enum Tags: Equatable, Sendable {
        /// Consecutive tags, each of which must be unacked.
        case run(first: UInt64, count: Int)
        /// The unacked tags up to this one, which must be unacked.
        case through(UInt64)
        case all
    }

    package let tags: Tags
    package let disposition: Disposition

    package init(_ tags: Tags, as disposition: Disposition) {
        self.tags = tags
        self.disposition = disposition
    }
}

/// How a channel settles a delivery.
package enum Disposition: Int64, Sendable {
    case acknowledged
    case requeued
    case rejected
    /// The message never reached the client, so the delivery is not counted.
    case unsent

    /// Whether the disposition is resent to new leaders until stored. Requeues are not, because a leader requeues every
    /// message that no attachment lists as unacked.
    package var mustBeStored: Bool { self == .acknowledged || self == .rejected }
}

/// A limit on unacked messages.
package enum Prefetch: Equatable, Sendable {
    /// Allows no deliveries. Needs `ClusterFeature.amqpSelectors`.
    case paused
    /// The count is positive.
    case limited(Int)
    case unlimited

    /// Decodes the form in peer messages and in the management API: 0 is unlimited, and -1 paused.
    package init(number: Int) { self = number > 0 ? .limited(number) : number == 0 ? .unlimited : .paused }

    var number: Int {
        switch self {
        case .paused: -1
        case .limited(let count): count
        case .unlimited: 0
        }
    }

    var maxUnacked: Int {
        switch self {
        case .paused: 0
        case .limited(let count): count
        case .unlimited: .max
        }
    }
}

// The two ways in which a front end extends the engine without the engine knowing it.

package import AmqpEncoding
package import Basics
package import Selectors

/// A front end's state on one event loop. `LoopEngine.frontend` creates it on first use.
package protocol LoopFrontend: AnyObject {
    init(_ engine: LoopEngine)
    /// New metadata has added, changed or removed these queues.
    func updateQueues(_ ids: Set<Uuid>)
    /// Receives each of `ClusterQueries`, including those with keys that the engine does not know.
    func handle(query: FieldTable)
    /// The node has stopped.
    func close()
}

extension LoopFrontend {
    package func updateQueues(_ ids: Set<Uuid>) {}
    package func handle(query: FieldTable) {}
    package func close() {}
}

/// A message that a selector examines.
package enum SelectorSubject {
    /// For a consumer's selector.
    case queued(QueuedMessage, in: ShortString)
    /// For a binding's selector.
    case published(Properties, key: ShortString)
}

/// One delivery of a recurring job.
package struct Occurrence {
    let message: Message
    let due: Timestamp
    /// The due time if the previous occurrence was delivered on time. It must not depend on a clock.
    let earliestDue: Timestamp

    package init(_ message: Message, due: Timestamp, earliestDue: Timestamp) {
        self.message = message
        self.due = due
        self.earliestDue = earliestDue
    }
}

/// Rules that one front end defines, but that apply to the clients of all.
package protocol QueueConventions: Sendable {
    /// The value of a selector field that is not stored in the message, or nil if the field is stored. `subject` may
    /// have to decode the message.
    func derivedValue(of field: SelectorName.Field, in subject: () -> SelectorSubject) -> SelectorValue?

    /// The binding that a new queue in the default virtual host gets because of its name.
    func implicitBinding(ofQueue name: ShortString) -> BindingDeclaration?

    /// The successor of a scheduler exchange's message that is being delivered. Whether there is one must not depend on
    /// `now`.
    func occurrence(after message: Message, now: Timestamp) -> Occurrence?

    /// The queue that a scheduler exchange's message is addressed to. It gets the message even without a binding.
    func queue(ofJob message: Message) -> ShortString?

    /// The form in which a delayed exchange's message enters its queues at `time`.
    func released(_ message: Message, at time: Timestamp) -> Message
}

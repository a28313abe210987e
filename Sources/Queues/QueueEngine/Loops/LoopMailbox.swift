// Carries messages between the engines of one broker. The messages of one step travel to each loop in a single post.
//
// Invariants:
// - Messages from one engine to another arrive in order.
// - An engine handles a message only after it has applied the metadata that the sender had. It therefore knows every
//   queue that the message names, unless that queue has been deleted since.
//
// Owner: the engine's event loop.

import Basics

/// Messages are cases where they occur for each run of messages, and closures otherwise.
enum LoopMessage: Sendable {
    /// From a `QueueProxy` to the queue's handle.
    case publish(QueueDefinition, [Message], PublishHints, PublishTicket)
    case settle(QueueDefinition, DeliveryReceipt, Disposition)
    /// From a handle to the loop of a publisher or consumer.
    case published(PublishTicket, RunOutcome)
    case deliver(ConsumerDelivery)
    /// To and from `PeerTransport`. `resetCount` is how many resets of that broker's link the sender has seen.
    case toPeer(PeerMessage, NodeId, resetCount: Int, fromLoop: Int)
    case fromPeer(PeerMessage, NodeId)
    case task(@Sendable (LoopEngine) -> Void)
}

final class LoopMailbox {
    struct Batch: Sendable {
        /// The end offset of the sender's metadata.
        let metadataEnd: Offset
        let messages: [LoopMessage]
    }

    private unowned let engine: LoopEngine
    /// By destination loop.
    private var outboxes: [[LoopMessage]]
    /// The loops whose outboxes are not empty.
    private var destinations: [Int] = []
    private var inbox: Deque<Batch> = []
    /// The index of the next message in the first batch.
    private var position = 0

    init(_ engine: LoopEngine) {
        self.engine = engine
        outboxes = Array(repeating: [], count: engine.loopCount)
    }

    /// Handles a message to this engine at once.
    func send(_ message: LoopMessage, to loop: Int) {
        guard loop != engine.loopIndex else { return engine.handle(message) }
        if outboxes[loop].isEmpty {
            destinations.append(loop)
            engine.wake()
        }
        outboxes[loop].append(message)
    }

    func flush() {
        for loop in exchange(&destinations, with: []) {
            let batch = Batch(metadataEnd: engine.table.endOffset, messages: exchange(&outboxes[loop], with: []))
            engine.service.post(to: loop) { $0.mailbox.receive(batch) }
        }
    }

    private func receive(_ batch: Batch) {
        inbox.append(batch)
        engine.wake()
    }

    var hasMessages: Bool { inbox.first.map { $0.metadataEnd <= engine.table.endOffset } ?? false }

    func process() {
        let slice = engine.work.slice()
        while hasMessages, engine.work.isWithin(slice), let messages = inbox.first?.messages {
            while position < messages.count, engine.work.isWithin(slice) {
                position += 1
                engine.work.spend(1)
                engine.handle(messages[position - 1])
            }
            guard position == messages.count else { return }
            inbox.removeFirst()
            position = 0
        }
    }

    /// Sends what is left, and drops what has not been handled.
    func close() {
        flush()
        inbox = []
    }
}

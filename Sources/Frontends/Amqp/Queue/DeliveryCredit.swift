// Flow control for deliveries, shared by all queues that a broker leads. A connection gets deliveries until it has a
// limited number of unread bytes, and its broker returns credit as the client reads them.
//
// Unread bytes count against the node's memory budget, except for one `step` per connection, for which no credit may be
// due yet. When the budget is spent, large messages wait, and small ones go only to connections that keep reading.

import Basics
package import Environment

package final class DeliveryCredit {
    /// A connection, on any broker.
    struct Client: Hashable {
        let node: NodeId
        let id: UInt64
    }

    /// Credit is returned in steps of at least this many bytes.
    static let step = 64 << 10
    private static let maxUnreadBytes = 256 << 10

    let memory: MemoryBudget
    private var unreadBytes: [Client: Int] = [:]

    package init(memory: MemoryBudget) { self.memory = memory }

    /// If this is false, the connection owes credit.
    func hasCredit(_ client: Client) -> Bool {
        let unread = unreadBytes[client, default: 0]
        guard unread >= DeliveryCredit.step else { return true }
        return unread < DeliveryCredit.maxUnreadBytes && memory.allows(DeliveryCredit.step, for: .deliveries)
    }

    /// One large delivery is always allowed, because delivering may be the only way to free memory.
    func hasMemory(for bytes: Int) -> Bool {
        bytes <= DeliveryCredit.step || memory.allows(bytes, for: .deliveries)
            || memory.usedBytes(of: .deliveries) == 0
    }

    /// Counts a delivery against the consumer's prefetch and credit, and returns the event that carries it.
    func delivery(of entry: QueuedMessage, to consumer: LeaderConsumer) -> QueueEvent {
        consumer.broker.countUnacked(1, by: consumer.options.id)
        addUnread(entry.message.memoryBytes, to: consumer.client)
        return .deliver(consumer: consumer.options.id, client: consumer.options.client, entry)
    }

    func receiveCredit(_ bytes: Int, from client: Client) { addUnread(-bytes, to: client) }

    func removeBroker(_ node: NodeId) {
        for (client, bytes) in unreadBytes where client.node == node { addUnread(-bytes, to: client) }
    }

    private func addUnread(_ bytes: Int, to client: Client) {
        let before = unreadBytes[client, default: 0]
        let after = before + bytes
        unreadBytes[client] = after > 0 ? after : nil
        let change = max(after, DeliveryCredit.step) - max(before, DeliveryCredit.step)
        if change != 0 { memory.reserve(change, for: .deliveries) }
    }
}

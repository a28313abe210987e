// The memory of one event loop for incoming requests and messages, from their first bytes until they are handled.
//
// Clients and brokers have separate budgets. A client's request often completes only after another broker has read a request from this
// one, so with a shared budget two busy brokers would wait for each other.
//
// Owner: the loop.

package final class RequestMemory {
    enum Sender {
        case clients
        case brokers
    }

    /// Shorter messages never count as huge.
    private static let hugeMin = 1 << 20

    private let sender: Sender
    private let listeners: Listeners
    private let heldBytesMax: Int
    /// Bytes of messages that are not handled, including those that have arrived in part. Never negative.
    var heldBytes = 0
    /// One of those messages is larger than the whole budget.
    private var hasHugeMessage = false
    /// Resumes the connections that wait for room, in the order in which they began to wait.
    private var waiters: [() -> Void] = []

    init(for sender: Sender, bytesMax: Int, _ listeners: Listeners) {
        self.sender = sender
        self.listeners = listeners
        heldBytesMax = max(bytesMax, 1)
    }

    package var hasRoom: Bool { heldBytes < heldBytesMax }

    /// Whether a message of `count` bytes may arrive now. If so, the caller holds them. Of the messages that exceed a whole budget, the node
    /// reads one at a time from clients and one from brokers.
    func admits(_ count: Int) -> Bool {
        guard hasRoom else { return false }
        // A shorter one may have arrived whole, and so without this check.
        guard count > max(heldBytesMax, RequestMemory.hugeMin) else { return true }
        hasHugeMessage = hasHugeMessage || listeners.beginHugeMessage(from: sender)
        return hasHugeMessage
    }

    package func release(_ count: Int) {
        precondition(count <= heldBytes, "only bytes that were held are released")
        heldBytes -= count
        if hasHugeMessage, hasRoom {
            hasHugeMessage = false
            listeners.endHugeMessage(from: sender)
        }
        admitWaiting()
    }

    func admitWaiting() {
        guard !waiters.isEmpty, hasRoom else { return }
        for resume in exchange(&waiters, with: []) { resume() }
    }

    func awaitRoom(_ connection: Connection) { waiters.append { [weak connection] in connection?.roomReturned() } }
}

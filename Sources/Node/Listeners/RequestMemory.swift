// One event loop's memory budget for incoming requests and messages, from their first bytes until they are handled.
//
// Clients and brokers have separate budgets. A client's request often completes only after another broker has read a
// request from this one, so with a shared budget two busy brokers would wait for each other.
//
// Owner: the loop.

package final class RequestMemory {
    enum Sender {
        case clients
        case brokers
    }

    /// Smaller messages are never treated as oversized.
    private static let minOversizedBytes = 1 << 20

    private let sender: Sender
    private let listeners: Listeners
    private let maxHeldBytes: Int
    /// Bytes reserved for unhandled messages, including partially received ones. Never negative.
    var heldBytes = 0
    /// Whether a reserved message was larger than what was left of the budget.
    private var hasOversizedMessage = false
    /// Connections waiting for memory, in FIFO order.
    private var waiters: [() -> Void] = []

    init(for sender: Sender, maxBytes: Int, listeners: Listeners) {
        self.sender = sender
        self.listeners = listeners
        maxHeldBytes = max(maxBytes, 1)
    }

    /// Whether any of the budget is left. The limit is soft: the last admitted message may exceed it.
    package var hasCapacity: Bool { heldBytes < maxHeldBytes }

    /// Returns whether a message of `count` bytes may be read now; if so, the caller must add it to `heldBytes`. A
    /// message that does not fit also claims a node-wide slot, so that only one loop exceeds its budget. Clients and
    /// brokers each have one slot, which `release` frees.
    func tryAdmit(_ count: Int) -> Bool {
        guard hasCapacity else { return false }
        // Exempt smaller messages, which can arrive in one read and bypass this check anyway.
        guard count > max(maxHeldBytes - heldBytes, RequestMemory.minOversizedBytes) else { return true }
        hasOversizedMessage = hasOversizedMessage || listeners.beginOversizedMessage(from: sender)
        return hasOversizedMessage
    }

    /// Accounts for memory that a message has taken since it arrived, until `release`.
    package func reserve(_ count: Int) { heldBytes += count }

    package func release(_ count: Int) {
        precondition(count <= heldBytes, "released more bytes than were reserved")
        heldBytes -= count
        if hasOversizedMessage, hasCapacity {
            hasOversizedMessage = false
            listeners.endOversizedMessage(from: sender)
        }
        admitWaiting()
    }

    /// Wakes all waiting connections if memory is available. Each then tries to reserve it.
    func admitWaiting() {
        guard !waiters.isEmpty, hasCapacity else { return }
        for resume in exchange(&waiters, with: []) { resume() }
    }

    func awaitCapacity(_ connection: Connection) {
        waiters.append { [weak connection] in connection?.capacityAvailable() }
    }
}

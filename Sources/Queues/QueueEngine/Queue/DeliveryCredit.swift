// Flow control for deliveries, shared by all queues that a broker leads. A connection gets deliveries until it has a
// limited number of unread bytes, and its broker returns credit as the client reads them.
//
// Unread bytes count against the node's memory budget, except for one `step` per connection, for which no credit may be
// due yet. When the budget is spent, large messages wait, and small ones go only to connections that keep reading.

import Basics
package import Environment
import Synchronization

/// Thread-safe.
package final class DeliveryCredit: Sendable {
    /// A connection, on any broker.
    struct Client: Hashable {
        let node: NodeId
        /// Credit in transit is lost when the link to the broker is reset, so each reset starts a new account.
        let resetCount: Int
        let id: UInt64

        func hash(into hasher: inout Hasher) { hasher.combine(id &+ UInt64(truncatingIfNeeded: node.rawValue) << 32) }
    }

    private struct Account {
        var unreadBytes = 0
        /// The event loops that have queues waiting for credit.
        var waitingLoops: [Int] = []
    }

    /// Accounts are divided among locks, so that loops contend only if they deliver to the same connection.
    private final class Shard: Sendable {
        let accounts = Mutex([Client: Account]())
    }

    /// Credit is returned in steps of at least this many bytes.
    static let step = 64 << 10
    private static let maxUnreadBytes = 256 << 10
    private static let shardCount: UInt64 = 61

    let memory: MemoryBudget
    private let shards = (0..<shardCount).map { _ in Shard() }

    package init(memory: MemoryBudget) { self.memory = memory }

    private func shard(of client: Client) -> Shard { shards[Int(client.id % DeliveryCredit.shardCount)] }

    /// If this is false, the connection owes credit.
    func hasCredit(_ client: Client) -> Bool {
        hasCredit(unreadBytes: shard(of: client).accounts.withLock { $0[client]?.unreadBytes ?? 0 })
    }

    private func hasCredit(unreadBytes: Int) -> Bool {
        guard unreadBytes >= DeliveryCredit.step else { return true }
        return unreadBytes < DeliveryCredit.maxUnreadBytes && memory.allows(DeliveryCredit.step, for: .deliveries)
    }

    /// A run for the connection may grow while it has fewer bytes than this.
    func allowance(of client: Client) -> Int {
        let unreadBytes = shard(of: client).accounts.withLock { $0[client]?.unreadBytes ?? 0 }
        let most = DeliveryCredit.maxUnreadBytes - unreadBytes
        return memory.allows(max(1, most), for: .deliveries) ? most : DeliveryCredit.step - unreadBytes
    }

    /// One large delivery is always allowed, because delivering may be the only way to free memory.
    func hasMemory(for bytes: Int) -> Bool {
        bytes <= DeliveryCredit.step || memory.allows(bytes, for: .deliveries)
            || memory.usedBytes(of: .deliveries) == 0
    }

    /// Counts a run against the consumer's prefetch and credit, and returns the event that carries it.
    func delivery(of run: DeliveryRun, to consumer: LeaderConsumer) -> QueueEvent {
        let client = consumer.client
        consumer.broker.countUnacked(run.count, by: consumer.options.id)
        shard(of: client).accounts.withLock {
            addUnread(run.memoryBytes, to: &$0[client, default: Account()])
        }
        return .deliver(consumer: consumer.options.id, client: client.id, run)
    }

    /// Makes the next `receiveCredit` return `loop`. Returns false instead if the connection has credit by now.
    func wait(for client: Client, on loop: Int) -> Bool {
        shard(of: client).accounts.withLock { accounts in
            guard let account = accounts[client], !hasCredit(unreadBytes: account.unreadBytes) else { return false }
            if !account.waitingLoops.contains(loop) { accounts[client]?.waitingLoops.append(loop) }
            return true
        }
    }

    /// Returns the loops that were waiting for the credit.
    func receiveCredit(_ bytes: Int, from client: Client) -> [Int] {
        shard(of: client).accounts.withLock { accounts in
            guard var account = accounts.removeValue(forKey: client) else { return [] }
            addUnread(-bytes, to: &account)
            if account.unreadBytes > 0 { accounts[client] = Account(unreadBytes: account.unreadBytes) }
            return account.waitingLoops
        }
    }

    /// Closes the broker's accounts from before its link's latest reset.
    func removeBroker(_ node: NodeId, resetCount: Int) {
        for shard in shards {
            shard.accounts.withLock { accounts in
                for (client, var account) in accounts where client.node == node && client.resetCount < resetCount {
                    addUnread(-account.unreadBytes, to: &account)
                    accounts[client] = nil
                }
            }
        }
    }

    private func addUnread(_ bytes: Int, to account: inout Account) {
        let before = account.unreadBytes
        account.unreadBytes += bytes
        let change = max(account.unreadBytes, DeliveryCredit.step) - max(before, DeliveryCredit.step)
        if change != 0 { memory.reserve(change, for: .deliveries) }
    }
}

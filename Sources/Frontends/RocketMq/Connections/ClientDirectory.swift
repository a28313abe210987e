// The producers and consumers that are connected to this node. Clients send heartbeats to every broker in their routes,
// so each node knows all of them, and member lists, transaction checks and replies need no traffic between nodes.

import Basics
import Synchronization

/// Thread-safe.
final class ClientDirectory: Sendable {
    struct Client: Equatable, Sendable {
        let connection: ConnectionId
        let connectedAt: Instant
        let id: String
        let host: String
        let principal: Principal
        var producerGroups: Set<String> = []
        /// For each consumer group, whether the client shares the queues with others, instead of receiving broadcasts.
        var consumerGroups: [GroupName: Bool] = [:]
    }

    private enum Key: Hashable {
        case id(String)
        case producers(String)
        case consumers(GroupName)
    }

    private struct State {
        var clients: [ConnectionId: Client] = [:]
        var index: [Key: Set<ConnectionId>] = [:]
        var kafkaGroups: Set<GroupName> = []
    }

    private let state = Mutex(State())
    private let connections = Atomic(0)

    /// Includes connections without a heartbeat.
    var connectionCount: Int { connections.load(ordering: .relaxed) }

    func addConnection() { connections.add(1, ordering: .relaxed) }

    func removeConnection() { connections.subtract(1, ordering: .relaxed) }

    /// Replaces a connection's client. Nil removes it.
    func set(_ client: Client?, for connection: ConnectionId) {
        state.withLock { state in
            let previous = exchange(&state.clients[connection], with: client)
            let keys = client.map(ClientDirectory.keys) ?? []
            for key in keys { state.index[key, default: []].insert(connection) }
            for key in (previous.map(ClientDirectory.keys) ?? []).subtracting(keys) {
                state.index[key]?.remove(connection)
                guard state.index[key]?.isEmpty == true else { continue }
                state.index[key] = nil
                if case .consumers(let group) = key { state.kafkaGroups.remove(group) }
            }
        }
    }

    private static func keys(of client: Client) -> Set<Key> {
        Set([.id(client.id)] + client.producerGroups.map(Key.producers) + client.consumerGroups.keys.map(Key.consumers))
    }

    private func clients(_ key: Key) -> [Client] {
        state.withLock { state in (state.index[key] ?? []).sorted().compactMap { state.clients[$0] } }
    }

    /// A client that has reconnected can appear twice in these lists.
    func clients(withId id: String) -> [Client] { clients(.id(id)) }

    func producers(of group: String) -> [Client] { clients(.producers(group)) }

    func consumers(of group: GroupName) -> [Client] { clients(.consumers(group)) }

    var consumerGroups: [GroupName] {
        state.withLock { $0.index.keys.compactMap { if case .consumers(let group) = $0 { group } else { nil } } }
    }

    /// Whether Kafka clients were members of the group when `MemberReporter` last asked its coordinator.
    func isUsedByKafka(_ group: GroupName) -> Bool { state.withLock { $0.kafkaGroups.contains(group) } }

    func setIsUsedByKafka(_ isUsed: Bool, group: GroupName) {
        state.withLock { state in
            if isUsed, state.index[.consumers(group)] != nil {
                state.kafkaGroups.insert(group)
            } else {
                state.kafkaGroups.remove(group)
            }
        }
    }
}

// The map from application endpoints to partitions, which members use to route interactive queries.

import Basics
import KafkaProtocol

extension StreamsGroup {
    private typealias Response = StreamsGroupHeartbeatResponse

    var hasEndpoints: Bool { members.values.contains { $0.metadata.userEndpoint != nil } }

    /// The tasks to list for each member. Clients derive partition counts from the map, so a partial one would make them
    /// look up keys in the wrong partitions. A task between owners is therefore listed at its next owner, and the result
    /// is nil until it has one.
    private var listedTasks: [String: Tasks]? {
        var listed = Dictionary(uniqueKeysWithValues: members.values.map { ($0.id, $0.assigned) })
        var active = Set(listed.values.joined().filter { $0.value == .active }.map(\.key))
        guard !active.isEmpty, let configured else { return listed }
        for member in members.values {
            for (task, role) in targets[member.id] ?? [:] where role == .active && !active.contains(task) {
                listed[member.id]?[task] = .active
                active.insert(task)
            }
        }
        return active.count < configured.taskCounts.values.reduce(0, +) ? nil : listed
    }

    /// Makes every member fetch `endpoints` again.
    mutating func bumpEndpointEpoch() { endpointEpoch = (endpointEpoch &+ 1) & .max }

    /// The partitions served by each endpoint, for interactive queries. The threads of an instance are merged into one
    /// entry, because Kafka Streams 4.3 keeps only the last entry for an endpoint. Nil if the map would be partial.
    var endpoints: [StreamsGroupHeartbeatResponse.EndpointToPartitions]? {
        guard hasEndpoints else { return [] }
        guard let listedTasks else { return nil }
        var topics: [String: [String]] = [:]
        for subtopology in topology?.subtopologies ?? [] { topics[subtopology.subtopologyId] = subtopology.inputTopics }
        func partitions(_ tasks: Tasks, _ role: TaskRole) -> [Response.TopicPartition] {
            (tasks.taskList(role) as [Response.TaskIds]).flatMap { entry in
                (topics[entry.subtopologyId] ?? []).compactMap { topic in
                    // A subtopology has as many tasks as its largest topic has partitions.
                    let existing = entry.partitions.filter { Int($0) < configured?.partitions[topic] ?? 0 }
                    return existing.isEmpty
                        ? nil
                        : Response.TopicPartition {
                            $0.topic = topic
                            $0.partitions = existing
                        }
                }
            }
        }
        struct Address: Hashable {
            let host: String
            let port: UInt16
        }
        var served: [Address: Tasks] = [:]
        for member in members.values {
            guard let endpoint = member.metadata.userEndpoint else { continue }
            let address = Address(host: endpoint.host, port: endpoint.port)
            served[address, default: [:]].merge(listedTasks[member.id] ?? [:]) { $0 == .active ? $0 : $1 }
        }
        return served.sorted { ($0.key.host, $0.key.port) < ($1.key.host, $1.key.port) }.map { endpoint, tasks in
            Response.EndpointToPartitions {
                $0.userEndpoint.host = endpoint.host
                $0.userEndpoint.port = endpoint.port
                $0.activePartitions = partitions(tasks, .active)
                $0.standbyPartitions = partitions(tasks, .standby)
            }
        }
    }
}

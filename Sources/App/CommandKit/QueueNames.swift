// Lets commands that work on topics or groups accept a queue by the name that `martlet queue` uses.

import AdminClient
import Basics
import Bytes
import ClientCore
import Configuration
import KafkaProtocol

extension CommandSpec {
    package static let queueOption = OptionSpec(
        "--queue", "Treat the names as queues, even if a topic or group has the same name.")
    package static let queueHostHelp = "The virtual host of the queues. Implies --queue. Default: /."
    package static let queueOptions = [queueOption, OptionSpec("-p", "--vhost", value: "NAME", help: queueHostHelp)]
}

extension Arguments {
    package var virtualHost: String { value("--vhost") ?? "/" }

    /// Whether the command line says that its names are queues.
    package var selectsQueues: Bool { has("--queue") || has("--vhost") }
}

extension Session {
    /// Returns the topic that `name` refers to: the topic with that name, or else the topic of the queue with that
    /// name. Returns `name` if neither exists, so that the caller reports the missing topic.
    package func resolveTopic(_ name: String, arguments: Arguments) throws -> String {
        guard !arguments.selectsQueues else { return try requireQueueTopic(name, in: arguments.virtualHost) }
        return try hasTopic(name) ? name : visibleQueueTopic(name) ?? name
    }

    /// Returns the topic of a queue. Throws if there is no such queue.
    package func requireQueueTopic(_ name: String, in virtualHost: String) throws -> String {
        if let topic = try queueTopic(name, in: virtualHost) { return topic }
        throw Failure(
            "there is no queue '\(name.printable)' in '\(virtualHost.printable)'; martlet queue list shows all queues",
            code: .notFound)
    }

    /// Returns the topic of a queue in `/`, or nil if there is none or the user may not look it up.
    package func visibleQueueTopic(_ name: String) throws -> String? {
        do {
            return try queueTopic(name, in: "/")
        } catch let failure as Failure where failure.code != .unreachable {
            return nil
        }
    }

    /// Returns nil if there is no such queue.
    package func queueTopic(_ name: String, in virtualHost: String) throws -> String? {
        guard !name.isEmpty, !virtualHost.isEmpty else { throw UsageError(description: "names must not be empty") }
        let plainTopic = QueueReport.prefix + name
        // Unlike the management API, this lookup needs no permission on the cluster.
        if virtualHost == "/", TopicName.validationError(for: plainTopic) == nil {
            return try hasTopic(plainTopic) ? plainTopic : nil
        }
        let found = try Failure.wrapping { try self.definition(of: QueueName(name, in: virtualHost)) }
        guard let definition = found else { return nil }
        guard let topic = definition["topic"]?.text else {
            throw Failure("'\(name.printable)' is a temporary queue, which has no topic or group; use martlet queue")
        }
        return topic
    }

    private func hasTopic(_ name: String) throws -> Bool {
        guard TopicName.validationError(for: name) == nil else { return false }
        let found: [TopicInfo] = try admin { $0.describeTopics([name], completion: $1) }
        guard let code = found.first?.error, code != .unknownTopicOrPartition else { return false }
        if code == .topicAuthorizationFailed { throw Failure(.refused(code, "topic '\(name)': \(code.message)")) }
        return true
    }
}

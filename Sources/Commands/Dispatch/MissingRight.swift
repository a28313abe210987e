// The message for who lacks a right: who may not do what, and the command by which an administrator allows it.

import Access
import Basics
import Client
import CommandKit
import WireProtocol

struct MissingRight {
    private let path: String
    private let type: ResourceType
    private let name: String?
    /// The topic and the group of a command that reads as a member.
    private let membership: (topic: String, group: String)?

    /// Nil if `code` is no missing right. `text` is the message of the broker, which has the name of the resource.
    init?(_ code: ErrorCode, _ text: String, _ arguments: Arguments) {
        path = arguments.path.joined(separator: " ")
        switch code {
        case .topicAuthorizationFailed: type = .topic
        case .groupAuthorizationFailed: type = .group
        case .transactionalIdAuthorizationFailed: type = .transactionalId
        // Who may write to no topic at all gets no producer id, which is a right on the cluster.
        case .clusterAuthorizationFailed: type = Self.operations[.topic]?[.write]?.contains(path) ?? false ? .topic : .cluster
        default: return nil
        }
        let named = arguments.resourceNames.first(where: text.contains) ?? (type == .topic ? arguments.resourceNames.first : nil)
        // The broker does not say which topic of a streams group it hides.
        name = text.contains("group uses topics") ? nil : named
        let topic = type == .topic ? name : arguments.positional.first
        membership =
            if ["consume", "work"].contains(path), let topic, !topic.hasPrefix("^"), let group = arguments.value("-g") {
                (topic, group)
            } else {
                nil
            }
    }

    /// What the commands do. All others only look at things.
    private static let operations: [ResourceType: [AccessOperation: Set<String>]] = [
        .topic: [
            .read: [
                "consume", "work", "bench consume", "topic grep", "topic export", "group reset", "group delete-offsets", "dlq peek",
                "dlq redrive", "scheduled list",
            ],
            .write: ["produce", "bench produce", "topic import", "transaction abort"],
            .create: ["topic create"], .delete: ["topic delete", "topic delete-records", "dlq purge", "scheduled cancel"],
            .alter: ["topic add-partitions"], .alterConfigs: ["topic set", "topic unset"], .describeConfigs: ["topic settings"],
        ],
        .group: [
            .read: ["consume", "work", "group reset"], .delete: ["group delete", "group delete-offsets"],
            .alterConfigs: ["group set", "group unset"], .describeConfigs: ["group settings"],
        ],
        .transactionalId: [.write: ["produce", "topic import", "transaction abort"]],
        .cluster: [
            .create: ["topic create"],
            .alter: [
                "acl add", "acl remove", "user create", "user delete", "cluster reassign", "cluster elect", "cluster drain",
                "cluster decommission",
            ],
            .alterConfigs: ["cluster set", "cluster unset", "quota set", "quota remove"],
            .describeConfigs: ["cluster settings", "quota list"],
        ],
    ]

    private var operation: AccessOperation {
        if type == .cluster, case let words = path.split(separator: " "), ["amqp", "exchange", "queue"].contains(words.first) {
            let reads = ["list", "describe", "export", "connections", "channels", "consumers"].contains(words.last)
            return reads ? .describeConfigs : .alterConfigs
        }
        let found = (Self.operations[type] ?? [:]).first { $0.value.contains(path) }
        return found?.key ?? .describe
    }

    /// The options of `martlet acl add` behind the name of the user.
    private var options: String {
        let option = "--" + AccessCommand.word(type)
        guard type != .cluster else { return "--operation \(AccessCommand.word(operation)) \(option)" }
        let resource = "\(option) \(name?.shellWord ?? "NAME")"
        if type == .topic, operation == .write { return "--producer \(resource)" }
        // It needs both.
        if let membership { return "--consumer --topic \(membership.topic.shellWord) --group \(membership.group.shellWord)" }
        return "--operation \(AccessCommand.word(operation)) \(resource)"
    }

    func text(for user: String?, _ code: ErrorCode) -> String {
        var resource = type == .cluster ? "the cluster" : "\(AccessCommand.word(type)) \(name?.printable ?? "")"
        if type == .topic, name == nil, path.hasPrefix("group ") { resource = "a topic that the group uses" }
        let who = user?.printable ?? "this client"
        return "\(who) may not \(AccessCommand.word(operation)) \(resource) (\(code)); an administrator allows it by: "
            + "martlet acl add --allow \(user?.shellWord ?? "USER") \(options)"
    }
}

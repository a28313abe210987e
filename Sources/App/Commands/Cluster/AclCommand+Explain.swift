// `martlet acl explain`: reports whether a principal may perform an operation, and which ACL decides. The command
// fetches the cluster's ACLs and settings and runs the broker's authorizer locally.

import Acl
import AdminClient
import Basics
import Bytes
import ClientCore
import CommandKit

extension AclCommand {
    static let explain = CommandSpec(
        name: "explain", aliases: ["check"],
        summary: "Check whether a user is authorized for an operation, and show the deciding ACL.",
        arguments: "USER OPERATION RESOURCE",
        details: """
            RESOURCE is topic:NAME, group:NAME, transactional-id:NAME or cluster. The exit code is 0 if the
            operation is allowed, and 1 if it is denied.
            """,
        options: [
            OptionSpec(
                "--host", value: "ADDRESS",
                help: "The client's address. By default, only ACLs for all hosts are considered."),
            CommandSpec.outputOption,
        ],
        examples: [
            ("martlet acl explain alice write topic:orders", "check whether alice may write to the topic"),
            (
                "martlet acl explain alice describe cluster --host 10.1.2.3",
                "check whether alice may describe the cluster from this address"
            ),
        ], runReturningExitCode: runExplain)

    private static func resource(_ text: String) throws(UsageError) -> Resource {
        let parts = text.split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
        guard let type = ResourceType(parts[0]) else {
            throw UsageError(
                description:
                    """
                    '\(text)' is not a valid resource; expected topic:NAME, group:NAME, transactional-id:NAME or \
                    cluster
                    """)
        }
        guard type != .cluster else { return .cluster }
        guard parts.count == 2, !parts[1].isEmpty else {
            throw UsageError(description: "'\(text)' has no resource name; expected \(parts[0]):NAME")
        }
        return type == .user
            ? Resource(type, name: try principal(parts[1]).description) : Resource(type, name: parts[1])
    }

    @Sendable private static func runExplain(_ arguments: Arguments) throws -> Int32 {
        let user = try principal(try arguments.required(0, name: "USER"))
        let name = try arguments.required(1, name: "OPERATION")
        let resource = try resource(try arguments.required(2, name: "RESOURCE"))
        try arguments.requireAtMost(3)
        guard let operation = AclOperation(name), resource.type.operations.contains(operation) else {
            let known = resource.type.operations.map(cliName).joined(separator: ", ")
            throw UsageError(
                description: "'\(name)' is not a valid operation on a \(cliName(resource.type)); expected \(known)")
        }
        let host = arguments.value("--host")
        guard host == nil || host.flatMap(HostAddress.init) != nil else {
            throw UsageError(description: "--host \(host ?? ""): expected an address such as 10.1.2.3")
        }
        let isJson = try arguments.wantsJson()
        let session = try Session(arguments)
        let rules = try session.admin { $0.listAcls(AclFilter(type: resource.type), completion: $1) }
        let policy = try session.admin { $0.authorizerSettings(completion: $1) }
        let decision = Authorizer(AclIndex(rules), policy: policy).authorize(
            user, from: host.flatMap(HostAddress.init), operation: operation, resource: resource)
        if isJson {
            let rule = decision.rule.map { listing([$0]).objects[0] } ?? .null
            let fields = [
                ("allowed", Json.bool(decision.isAllowed)), ("reason", .string(decision.reason)), ("rule", rule),
            ]
            try Json.object(fields).print()
        } else {
            try TextTable.printText("\(decision.isAllowed ? "allowed" : "not allowed"): \(decision.reason)\n")
        }
        return decision.isAllowed ? 0 : 1
    }
}

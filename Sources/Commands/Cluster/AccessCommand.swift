// `martlet acl …`: who may do what. This file has the options; `AccessChanges`, `AccessListing` and `AccessExplanation` have the
// commands.

import Access
import Basics
package import CommandKit

package enum AccessCommand {
    package static let spec = CommandSpec(
        name: "acl", aliases: ["acls"], summary: "Create, list and delete access rules, and explain them.",
        subcommands: [add, list, remove, explain])

    static let operationOption = OptionSpec(
        "--operation", value: "NAME,…",
        "read, write, create, delete, alter, describe, describe-configs, alter-configs, cluster-action, idempotent-write, or all.")
    static let hostOption = OptionSpec(
        "--host", value: "ADDRESS", "Only for clients at this address, such as 10.1.2.3, or in this network, such as 10.0.0.0/8.")
    static let resourceOptions = [
        OptionSpec("--topic", value: "NAME", "A topic; 'orders*' stands for all that begin so, and '*' for all."),
        OptionSpec("--group", value: "NAME", "A consumer group, in the same way."),
        OptionSpec("--transactional-id", value: "NAME", "The transactional id of a producer, in the same way."),
        OptionSpec("--cluster", "The cluster itself: its nodes, users and rules."),
        OptionSpec("--delegation-token", value: "ID", "A delegation token."),
        OptionSpec("--user-principal", value: "USER", "A user for whom others make delegation tokens."),
        OptionSpec(
            "--resource-pattern-type", value: "TYPE", choices: ["literal", "prefixed"],
            "How names are compared; 'orders*' is the same as orders with prefixed."),
    ]
    static let programOptions = [
        OptionSpec(
            "--producer", "All that a producer needs: to write to the topics, to create them, and to use the transactional id."),
        OptionSpec("--consumer", "All that a consumer needs: to read the topics, as a member of the group."),
    ]

    static func principal(_ text: String) throws(UsageError) -> Principal {
        let principal = text.contains(":") ? Principal(text) : Principal(user: text)
        guard let principal, !principal.name.isEmpty else {
            throw UsageError(description: "'\(text)' names no user; expected alice or User:alice")
        }
        return principal
    }

    /// Returns a name as the command line has it, such as `describe-configs` for DESCRIBE_CONFIGS.
    static func word(_ name: some AccessName) -> String { name.name.lowercased().replacing("_", with: "-") }

    /// One resource, or all resources whose names begin with the name of `resource`.
    struct ResourcePattern {
        var resource: Resource
        var pattern: PatternType
    }

    /// The resources that the options name.
    static func subjects(_ arguments: Arguments) throws(UsageError) -> [ResourcePattern] {
        let types: [(String, ResourceType)] = [
            ("--topic", .topic), ("--group", .group), ("--transactional-id", .transactionalId),
            ("--delegation-token", .delegationToken),
        ]
        let kind = arguments.value("--resource-pattern-type") ?? "literal"
        guard let pattern = PatternType(kind) else {
            throw UsageError(description: "--resource-pattern-type \(kind): expected literal or prefixed")
        }
        var subjects: [ResourcePattern] = []
        for (option, type) in types {
            for name in arguments.all(option) {
                guard !name.isEmpty else { throw UsageError(description: "\(option) needs a name, or '*' for all") }
                let isPrefix = name.count > 1 && name.hasSuffix("*")
                subjects.append(
                    ResourcePattern(
                        resource: Resource(type, isPrefix ? String(name.dropLast()) : name), pattern: isPrefix ? .prefixed : pattern
                    ))
            }
        }
        for user in arguments.all("--user-principal") {
            let resource = Resource(.user, try principal(user).description)
            subjects.append(ResourcePattern(resource: resource, pattern: .literal))
        }
        if arguments.has("--cluster") { subjects.append(ResourcePattern(resource: .cluster, pattern: .literal)) }
        return subjects
    }

    // MARK: Operations

    /// Throws if a program would not work with rules for these resources alone.
    static func checkPrograms(_ arguments: Arguments) throws(UsageError) {
        for (program, needs) in [("--producer", ["--topic"]), ("--consumer", ["--topic", "--group"])] where arguments.has(program) {
            if let missing = needs.first(where: { !arguments.has($0) }) {
                throw UsageError(description: "\(program) needs \(missing) NAME")
            }
        }
    }

    /// The operations for a type of resource that `--operation`, `--producer` and `--consumer` ask for, each once.
    static func operations(_ arguments: Arguments, for type: ResourceType) throws(UsageError) -> [AccessOperation] {
        var operations: [AccessOperation] = []
        for name in arguments.all("--operation").flatMap({ $0.split(separator: ",") }) {
            let known = (type.operations + [.all]).map(word).joined(separator: ", ")
            guard let operation = AccessOperation(String(name)), operation == .all || type.operations.contains(operation) else {
                throw UsageError(description: "--operation \(name): a rule for a \(word(type)) can have \(known)")
            }
            operations.append(operation)
        }
        if arguments.has("--producer") { operations += producing[type] ?? [] }
        if arguments.has("--consumer") { operations += consuming[type] ?? [] }
        return operations.enumerated().filter { operations.firstIndex(of: $0.element) == $0.offset }.map(\.element)
    }

    private static let producing: [ResourceType: [AccessOperation]] = [
        .topic: [.write, .describe, .create], .transactionalId: [.write, .describe],
    ]
    private static let consuming: [ResourceType: [AccessOperation]] = [.topic: [.read, .describe], .group: [.read]]
}

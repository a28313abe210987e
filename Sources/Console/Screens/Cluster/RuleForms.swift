// The forms of access rules: the question what somebody may do, a new rule, and the end of one.

import Access
import AdminClient
import Basics
import Client

enum RuleForms {
    private static let types: [ResourceType] = [.topic, .group, .transactionalId, .cluster]

    /// `describe configs` for DESCRIBE_CONFIGS.
    static func word(_ name: some AccessName) -> String { name.name.lowercased().replacing("_", with: " ") }

    private static func fields(_ query: Query, whose: String) -> Html {
        let operations = AccessOperation.allCases.filter { operation in types.contains { $0.operations.contains(operation) } }
        return """
            \(Field(title: whose, name: "user", value: query["user"], more: " required").html)
            \(Field.menu("Operation", "operation", operations.map { ($0.name, word($0)) }, chosen: query["operation"]))
            \(Field.menu("With", "type", types.map { ($0.name, word($0)) }, chosen: query["type"]))
            \(Field(title: "Name", name: "name", value: query["name"], example: "orders").html)
            """
    }

    static func question(_ query: Query) -> Html {
        "<form class=\"search\">\(fields(query, whose: "User"))<div class=\"actions\"><button>Ask</button></div></form>"
    }

    static func creation(_ person: Person) -> Html {
        """
        <form class="search" method="post">\(Layout.token(person))
        \(Field.menu("Rule", "permission", [(Permission.allow.name, "may"), (Permission.deny.name, "must not")]))
        \(fields(Query(), whose: "User, or * for everybody"))
        <div class="actions"><button name="action" value="create">Add the rule</button></div>
        </form>
        <p class="hint">A name with * at its end stands for all that begin so.</p>
        """
    }

    // MARK: The question

    static func answer(_ visit: Visit, _ rules: [AccessRule]) throws -> Html {
        guard !visit.query["user"].isEmpty else { return .none }
        let asked = try rule(visit.query, .allow)
        let policy: AccessPolicy = try visit.person.ask { $0.accessPolicy(completion: $1) }
        let verdict = Authorizer(AccessRules(rules), policy).decide(
            asked.principal, from: nil, asked.operation, Resource(asked.type, asked.name))
        let name = asked.type == .cluster ? "" : " " + asked.name
        let what = "\(asked.principal), \(word(asked.operation)) \(word(asked.type))\(name)"
        return Layout.note(
            verdict.isAllowed ? .good : .bad,
            "<strong>\(verdict.isAllowed ? "Yes" : "No"):</strong> \(what). The reason: \(verdict.reason)."
        )
    }

    /// The rule that the fields describe.
    private static func rule(_ query: Query, _ permission: Permission) throws -> AccessRule {
        let user = query["user"]
        let principal = user.contains(":") ? Principal(user) : Principal(user: user)
        guard let principal, !principal.name.isEmpty else { throw Problem("Name a user.") }
        guard let type = ResourceType(query["type"]), let operation = AccessOperation(query["operation"]) else {
            throw Problem.incompleteForm
        }
        guard operation == .all || type.operations.contains(operation) else {
            let known = type.operations.map(word).joined(separator: ", ")
            throw Problem("“\(word(operation))” is no operation with a \(word(type)): there are \(known).")
        }
        let name = query["name"]
        guard type != .cluster else { return AccessRule(permission, principal, operation, .cluster, Resource.cluster.name) }
        guard !name.isEmpty else { throw Problem("Name the \(word(type)).") }
        let isPrefix = name.count > 1 && name.hasSuffix("*")
        return AccessRule(
            permission, principal, operation, type, isPrefix ? String(name.dropLast()) : name, isPrefix ? .prefixed : .literal)
    }

    // MARK: Changes

    static func deleteButton(_ rule: AccessRule, _ person: Person) -> Html {
        let fields = [
            (name: "user", value: rule.principal.description), ("operation", rule.operation.name), ("type", rule.type.name),
            ("name", rule.name),
            ("pattern", rule.pattern.name), ("permission", rule.permission.name), ("host", rule.host),
        ]
        return ActionButton(title: "Delete", action: "delete", fields: fields, meaning: "Delete: \(rule)").html(for: person)
    }

    static func change(_ form: Query, _ person: Person) throws -> Reply {
        guard let permission = Permission(form["permission"]) else { throw Problem.incompleteForm }
        if form["action"] == "create" {
            let wanted = try rule(form, permission)
            try person.ask { $0.createRules([wanted], completion: $1) }
            return .redirect("access")
        }
        guard let type = ResourceType(form["type"]), let operation = AccessOperation(form["operation"]),
            let pattern = PatternType(form["pattern"]),
            let principal = Principal(form.exact("user"))
        else { throw Problem.incompleteForm }
        let filter = AccessFilter(
            type: type, name: form.exact("name"), pattern: .exactly(pattern), principal: principal, host: form.exact("host"),
            operation: operation,
            permission: permission)
        let _: [AccessRule] = try person.ask { $0.deleteRules([filter], completion: $1) }
        return .redirect("access")
    }
}

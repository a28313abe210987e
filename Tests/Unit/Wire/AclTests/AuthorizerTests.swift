// Tests ACL decisions: common pitfalls, and random ACLs compared with a linear-scan reference.

import Acl
import Basics
import Testing

private let anna = Principal(user: "anna")
private let bob = Principal(user: "bob")

private func decide(
    _ rules: [AclBinding], _ policy: AuthorizerSettings = AuthorizerSettings(), _ principal: Principal = anna,
    from host: String = "10.0.0.7",
    _ operation: AclOperation = .read, _ resource: Resource = Resource(.topic, name: "orders")
) -> AclDecision {
    Authorizer(AclIndex(rules), policy: policy).authorize(
        principal, from: HostAddress(host), operation: operation, resource: resource)
}

struct AuthorizerTests {
    @Test func `access is denied by default unless the policy allows resources without ACLs`() {
        let lenient = AuthorizerSettings(allowsIfNoAclFound: true)
        #expect(decide([]) == .noRules(isAllowed: false))
        #expect(decide([], lenient) == .noRules(isAllowed: true))
        // An ACL for another principal still means that the resource has ACLs.
        #expect(
            decide([AclBinding(.allow, principal: bob, operation: .read, type: .topic, name: "orders")], lenient)
                == .notAllowed)
        #expect(
            decide([AclBinding(.allow, principal: bob, operation: .read, type: .topic, name: "other")], lenient)
                == .noRules(isAllowed: true))
    }

    @Test func `deny overrides a more specific allow but not a super user`() {
        let denial = AclBinding(
            .deny, principal: AclBinding.wildcardPrincipal, operation: .all, type: .topic, name: "o", pattern: .prefixed
        )
        let rules = [AclBinding(.allow, principal: anna, operation: .read, type: .topic, name: "orders"), denial]
        #expect(decide(rules) == .denied(by: denial))
        #expect(decide(rules, AuthorizerSettings(superUsers: [anna])) == .superUser)
    }

    @Test func `allowing an operation implies describe, but denying it does not deny describe`() {
        for operation in [AclOperation.read, .write, .delete, .alter] {
            let rule = AclBinding(.allow, principal: anna, operation: operation, type: .topic, name: "orders")
            #expect(decide([rule], AuthorizerSettings(), anna, from: "::1", .describe) == .allowed(by: rule))
            let permission = AclBinding(.allow, principal: anna, operation: .describe, type: .topic, name: "orders")
            let denial = AclBinding(.deny, principal: anna, operation: operation, type: .topic, name: "orders")
            #expect(
                decide([permission, denial], AuthorizerSettings(), anna, from: "::1", .describe)
                    == .allowed(by: permission))
        }
        let rule = AclBinding(.allow, principal: anna, operation: .alterConfigs, type: .topic, name: "*")
        #expect(decide([rule], AuthorizerSettings(), anna, from: "::1", .describeConfigs).isAllowed)
        #expect(!decide([rule], AuthorizerSettings(), anna, from: "::1", .describe).isAllowed)
    }

    @Test func `hosts match by address bytes or CIDR prefix`() {
        func isAllowed(_ rule: String, _ client: String) -> Bool {
            decide(
                [AclBinding(.allow, principal: anna, operation: .read, type: .topic, name: "orders", host: rule)],
                AuthorizerSettings(), anna, from: client
            ).isAllowed
        }
        for (rule, client) in [
            ("*", "1.2.3.4"), ("10.0.0.7", "::ffff:10.0.0.7"), ("2001:db8:0:0:0:0:0:1", "2001:DB8::1"),
            ("10.0.0.0/8", "10.255.1.2"),
            ("2001:db8::/33", "2001:db8:7fff::9"), ("0.0.0.0/0", "8.8.8.8"), ("10.1.2.3/32", "10.1.2.3"),
            ("fe80::1", "fe80::1%eth0"),
        ] {
            #expect(isAllowed(rule, client), "\(rule) \(client)")
        }
        for (rule, client) in [
            ("10.0.0.7", "10.0.0.8"), ("10.0.0.0/8", "11.0.0.1"), ("2001:db8::/33", "2001:db8:8000::"),
            ("0.0.0.0/0", "::1"),
            ("10.0.0.0/33", "10.0.0.0"), ("10.0.0/8", "10.0.0.0"), ("host.example", "10.0.0.1"), ("", "10.0.0.1"),
            ("10.0.0.0/", "10.0.0.0"),
        ] {
            #expect(!isAllowed(rule, client), "\(rule) \(client)")
        }
    }

    @Test func `ACLs match empty group names and prefixes correctly`() {
        let rules = [
            AclBinding(.allow, principal: anna, operation: .read, type: .group, name: "pay", pattern: .prefixed),
            AclBinding(.allow, principal: bob, operation: .read, type: .group, name: ""),
        ]
        #expect(decide(rules, AuthorizerSettings(), anna, .read, Resource(.group, name: "payments")).isAllowed)
        #expect(!decide(rules, AuthorizerSettings(), anna, .read, Resource(.group, name: "pa")).isAllowed)
        #expect(decide(rules, AuthorizerSettings(), bob, .read, Resource(.group, name: "")).isAllowed)
        #expect(!decide(rules, AuthorizerSettings(), bob, .read, Resource(.group, name: "pay")).isAllowed)
    }
}

// MARK: Comparison with a reference implementation

/// Decides by scanning every ACL, independently of the index in `AclIndex`.
private func referenceDecision(
    _ rules: [AclBinding], _ policy: AuthorizerSettings, _ principal: Principal, _ host: HostAddress?,
    _ operation: AclOperation, _ resource: Resource
) -> Bool {
    if policy.superUsers.contains(principal) { return true }
    let about = rules.filter { rule in
        guard rule.type == resource.type else { return false }
        return rule.pattern == .prefixed
            ? resource.name.hasPrefix(rule.name) : rule.name == resource.name || rule.name == "*"
    }
    if about.isEmpty { return policy.allowsIfNoAclFound }
    let mine = about.filter { rule in
        (rule.principal == principal || rule.principal.name == "*") && HostPattern(rule.host).contains(host)
    }
    if mine.contains(where: { $0.permission == .deny && ($0.operation == operation || $0.operation == .all) }) {
        return false
    }
    return mine.contains { rule in
        guard rule.permission == .allow else { return false }
        if rule.operation == operation || rule.operation == .all { return true }
        if operation == .describe { return [.read, .write, .delete, .alter].contains(rule.operation) }
        return operation == .describeConfigs && rule.operation == .alterConfigs
    }
}

private struct RandomRules {
    var generator = SeededRandom(seed: 2312)
    static let names = ["*", "", "a", "ab", "abc", "b", "ba", "é", "kafka-cluster"]
    static let users = ["*", "anna", "bob", "eve"].map { Principal(user: $0) }
    static let hosts = ["*", "10.0.0.7", "10.0.0.0/24", "::1"]

    mutating func pick<Element>(_ list: [Element]) -> Element {
        list[Int.random(in: 0..<list.count, using: &generator)]
    }

    mutating func rule() -> AclBinding {
        AclBinding(
            pick([.allow, .allow, .deny]), principal: pick(RandomRules.users),
            operation: pick(AclOperation.allCases), type: pick([.topic, .group]),
            name: pick(RandomRules.names), pattern: pick([.literal, .prefixed]), host: pick(RandomRules.hosts))
    }
}

struct RandomRulesTests {
    @Test func `the index agrees with a linear scan as ACLs are added and removed`() {
        var random = RandomRules()
        var kept: [Uuid: AclBinding] = [:]
        var rules = AclIndex()
        var differences: [String] = []
        for round in 0..<100_000 {
            if random.pick([true, false]) {
                let id = Uuid(high: 1, low: UInt64(random.pick(Array(0..<12))))
                if random.pick([true, false]) {
                    let rule = random.rule()
                    kept[id] = rule
                    rules.insert(rule, id: id)
                } else {
                    kept[id] = nil
                    rules.remove(id)
                }
            }
            let policy = AuthorizerSettings(
                superUsers: random.pick([[], [bob]]), allowsIfNoAclFound: random.pick([true, false]))
            let who = random.pick(Array(RandomRules.users.dropFirst()))
            let host = HostAddress(random.pick(["10.0.0.7", "10.0.0.9", "::1"]))
            let operation = random.pick(Array(AclOperation.allCases.dropFirst()))
            let resource = Resource(
                random.pick([.topic, .group]), name: random.pick(Array(RandomRules.names.dropFirst())))
            let expected = referenceDecision(Array(kept.values), policy, who, host, operation, resource)
            let authorizer = Authorizer(rules, policy: policy)
            if authorizer.authorize(who, from: host, operation: operation, resource: resource).isAllowed != expected {
                differences.append("\(round): \(who) \(operation) \(resource) by \(kept.values)")
            }
            // Access to one resource implies `authorizeByResourceType`. As in Kafka, that check ignores implied
            // permissions.
            if expected, ![.describe, .describeConfigs].contains(operation),
                !authorizer.authorizeByResourceType(who, from: host, operation: operation, type: resource.type)
            {
                differences.append("\(round): allowsAny \(who) \(operation) \(resource) by \(kept.values)")
            }
        }
        #expect(differences.isEmpty, "\(differences.prefix(3))")
        #expect(rules.count == kept.count)
    }
}

// ACL evaluation, matching Kafka's StandardAuthorizer. Super users are always allowed. Otherwise DENY takes precedence
// over ALLOW, regardless of prefix length. Resources without ACLs are denied unless configured otherwise.

package import Basics

/// The authorizer's settings.
package struct AccessPolicy: Hashable, Sendable {
    package var superUsers: Set<Principal>
    /// Whether resources without ACLs are open to everyone.
    package var allowsWithoutRules: Bool

    package init(superUsers: Set<Principal> = [], allowsWithoutRules: Bool = false) {
        self.superUsers = superUsers
        self.allowsWithoutRules = allowsWithoutRules
    }
}

/// A principal to authorize, with the node's authorizer settings.
package struct AccessSubject: Hashable, Sendable {
    package var principal: Principal
    /// Nil if unknown, in which case only wildcard-host ACLs match.
    package var address: HostAddress?
    package var policy: AccessPolicy

    package init(_ principal: Principal, address: HostAddress?, policy: AccessPolicy) {
        self.principal = principal
        self.address = address
        self.policy = policy
    }

    package func may(_ operation: AccessOperation, resource: Resource, by rules: AccessRules) -> Bool {
        Authorizer(rules, policy: policy).decide(principal, from: address, operation: operation, resource: resource)
            .isAllowed
    }
}

/// An authorization result and its reason.
package enum AclDecision: Hashable, Sendable {
    case superUser
    case allowed(by: AccessRule)
    case denied(by: AccessRule)
    /// No rule is about the resource, and the policy decides.
    case noRules(isAllowed: Bool)
    /// There are rules for the resource, but none allows it.
    case notAllowed

    package var isAllowed: Bool {
        switch self {
        case .superUser, .allowed: true
        case .noRules(let isAllowed): isAllowed
        case .denied, .notAllowed: false
        }
    }

    /// The rule that has decided; nil where none did.
    package var rule: AccessRule? {
        switch self {
        case .allowed(let rule), .denied(let rule): rule
        case .superUser, .noRules, .notAllowed: nil
        }
    }
}

package struct Authorizer: Sendable {
    package var rules: AccessRules
    package var policy: AccessPolicy

    package init(_ rules: AccessRules, policy: AccessPolicy) {
        self.rules = rules
        self.policy = policy
    }

    package func decide(
        _ principal: Principal, from host: HostAddress?, operation: AccessOperation, resource: Resource
    ) -> AclDecision {
        guard !policy.superUsers.contains(principal) else { return .superUser }
        var hasRules = false
        var allowing: AccessRule?
        var denying: AccessRule?
        rules.forEach(resource, principal: principal) { matching in
            hasRules = true
            for rule in matching where denying == nil && rule.decides(operation, from: host) {
                if rule.permission == .deny { denying = rule } else { allowing = allowing ?? rule }
            }
        }
        if let denying { return .denied(by: denying) }
        if let allowing { return .allowed(by: allowing) }
        return hasRules ? .notAllowed : .noRules(isAllowed: policy.allowsWithoutRules)
    }

    /// Whether `principal` may do `operation` to at least one resource of the type, whether or not one exists.
    package func allowsAny(
        _ principal: Principal, from host: HostAddress?, operation: AccessOperation, type: ResourceType
    )
        -> Bool
    {
        // Probe with an unused name to evaluate wildcard ACLs and the default policy.
        if decide(principal, from: host, operation: operation, resource: Resource(type, name: "hardcode")).isAllowed {
            return true
        }
        let matching = rules.rules(for: principal, type: type).filter { rule in
            (rule.operation == operation || rule.operation == .all) && rule.decides(operation, from: host)
        }
        let denied = matching.filter { $0.permission == .deny }
        return matching.contains { allowed in
            allowed.permission == .allow
                && !denied.contains { rule in
                    switch rule.pattern {
                    case .literal:
                        rule.name == AccessRule.everyName || (allowed.pattern == .literal && rule.name == allowed.name)
                    case .prefixed: allowed.name != AccessRule.everyName && rule.covers(allowed.name)
                    }
                }
        }
    }
}

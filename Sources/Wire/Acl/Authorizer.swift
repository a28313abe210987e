// ACL evaluation, matching Kafka's StandardAuthorizer. Super users are always allowed. Otherwise DENY takes precedence
// over ALLOW, regardless of prefix length. Resources without ACLs are denied unless configured otherwise.

package import Basics

/// The authorizer's settings.
package struct AuthorizerSettings: Hashable, Sendable {
    package var superUsers: Set<Principal>
    /// Whether resources without ACLs are open to everyone.
    package var allowsIfNoAclFound: Bool

    package init(superUsers: Set<Principal> = [], allowsIfNoAclFound: Bool = false) {
        self.superUsers = superUsers
        self.allowsIfNoAclFound = allowsIfNoAclFound
    }
}

/// A principal to authorize, with the node's authorizer settings.
package struct AccessSubject: Hashable, Sendable {
    package var principal: Principal
    /// Nil if unknown, in which case only wildcard-host ACLs match.
    package var address: HostAddress?
    package var policy: AuthorizerSettings

    package init(_ principal: Principal, address: HostAddress?, policy: AuthorizerSettings) {
        self.principal = principal
        self.address = address
        self.policy = policy
    }

    package func isAuthorized(_ operation: AclOperation, resource: Resource, by rules: AclIndex) -> Bool {
        Authorizer(rules, policy: policy).authorize(principal, from: address, operation: operation, resource: resource)
            .isAllowed
    }
}

/// An authorization result and its reason.
package enum AclDecision: Hashable, Sendable {
    case superUser
    case allowed(by: AclBinding)
    case denied(by: AclBinding)
    /// The resource has no ACLs, so `allow.everyone.if.no.acl.found` applies.
    case noRules(isAllowed: Bool)
    /// The resource has ACLs, but none allows the operation.
    case notAllowed

    package var isAllowed: Bool {
        switch self {
        case .superUser, .allowed: true
        case .noRules(let isAllowed): isAllowed
        case .denied, .notAllowed: false
        }
    }

    /// The ACL that determined the result, if any.
    package var rule: AclBinding? {
        switch self {
        case .allowed(let rule), .denied(let rule): rule
        case .superUser, .noRules, .notAllowed: nil
        }
    }
}

package struct Authorizer: Sendable {
    package var rules: AclIndex
    package var policy: AuthorizerSettings

    package init(_ rules: AclIndex, policy: AuthorizerSettings) {
        self.rules = rules
        self.policy = policy
    }

    package func authorize(
        _ principal: Principal, from host: HostAddress?, operation: AclOperation, resource: Resource
    ) -> AclDecision {
        guard !policy.superUsers.contains(principal) else { return .superUser }
        var hasRules = false
        var allowing: AclBinding?
        var denying: AclBinding?
        rules.forEach(resource, principal: principal) { matching in
            hasRules = true
            for rule in matching where denying == nil && rule.matchesOperationAndHost(operation, from: host) {
                if rule.permission == .deny { denying = rule } else { allowing = allowing ?? rule }
            }
        }
        if let denying { return .denied(by: denying) }
        if let allowing { return .allowed(by: allowing) }
        return hasRules ? .notAllowed : .noRules(isAllowed: policy.allowsIfNoAclFound)
    }

    /// Whether `principal` may perform `operation` on at least one resource of the type, whether or not it exists.
    package func authorizeByResourceType(
        _ principal: Principal, from host: HostAddress?, operation: AclOperation, type: ResourceType
    )
        -> Bool
    {
        // Probe with an arbitrary name, the same one that Kafka uses, to evaluate super users, wildcard ACLs and the
        // default policy.
        if authorize(principal, from: host, operation: operation, resource: Resource(type, name: "hardcode")).isAllowed
        {
            return true
        }
        let matching = rules.rules(for: principal, type: type).filter { rule in
            (rule.operation == operation || rule.operation == .all)
                && rule.matchesOperationAndHost(operation, from: host)
        }
        let denied = matching.filter { $0.permission == .deny }
        return matching.contains { allowed in
            allowed.permission == .allow
                && !denied.contains { rule in
                    switch rule.pattern {
                    case .literal:
                        rule.name == AclBinding.wildcardResource
                            || (allowed.pattern == .literal && rule.name == allowed.name)
                    case .prefixed:
                        allowed.name != AclBinding.wildcardResource && rule.matchesResourceName(allowed.name)
                    }
                }
        }
    }
}

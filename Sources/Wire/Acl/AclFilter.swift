// A filter that selects ACLs to describe or delete.

package import Basics

package struct AclFilter: Sendable {
    package enum Pattern: Sendable {
        /// ACLs with exactly this resource name and any pattern type (Kafka's ANY).
        case any
        /// All ACLs that apply to a resource with this name, including wildcard and prefixed ones (Kafka's MATCH).
        case covering
        case exactly(PatternType)
    }

    /// Nil matches any value, here and in the fields below.
    package var type: ResourceType?
    package var name: String?
    package var pattern: Pattern
    package var principal: Principal?
    package var host: String?
    package var operation: AclOperation?
    package var permission: Permission?

    package init(
        type: ResourceType? = nil, name: String? = nil, pattern: Pattern = .any, principal: Principal? = nil,
        host: String? = nil, operation: AclOperation? = nil, permission: Permission? = nil
    ) {
        self.type = type
        self.name = name
        self.pattern = pattern
        self.principal = principal
        self.host = host
        self.operation = operation
        self.permission = permission
    }

    package func matches(_ rule: AclBinding) -> Bool {
        (type ?? rule.type) == rule.type && matchesName(of: rule) && (principal ?? rule.principal) == rule.principal
            && (host ?? rule.host) == rule.host && (operation ?? rule.operation) == rule.operation
            && (permission ?? rule.permission) == rule.permission
    }

    private func matchesName(of rule: AclBinding) -> Bool {
        switch pattern {
        case .exactly(let pattern) where pattern != rule.pattern: false
        case .any, .exactly: (name ?? rule.name) == rule.name
        case .covering: name.map(rule.matchesResourceName) ?? true
        }
    }
}

extension AclIndex {
    /// The ACLs that match `filter`, sorted by resource.
    package func matching(_ filter: AclFilter) -> [(id: Uuid, rule: AclBinding)] {
        var found: [(id: Uuid, rule: AclBinding)] = []
        for id in candidates(for: filter) {
            if let rule = byId[id], filter.matches(rule) { found.append((id, rule)) }
        }
        return found.sorted {
            ($0.rule.type.rawValue, $0.rule.name, $0.rule.pattern.rawValue, $0.id)
                < ($1.rule.type.rawValue, $1.rule.name, $1.rule.pattern.rawValue, $1.id)
        }
    }
}

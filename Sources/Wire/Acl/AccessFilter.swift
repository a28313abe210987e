// A filter that selects ACLs to describe or delete.

package import Basics

package struct AccessFilter: Sendable {
    package enum Pattern: Sendable {
        /// Rules for the name itself, whatever their pattern.
        case any
        /// All rules that cover a resource of the name.
        case covering
        case exactly(PatternType)
    }

    /// Nil matches any value, here and in the fields below.
    package var type: ResourceType?
    package var name: String?
    package var pattern: Pattern
    package var principal: Principal?
    package var host: String?
    package var operation: AccessOperation?
    package var permission: Permission?

    package init(
        type: ResourceType? = nil, name: String? = nil, pattern: Pattern = .any, principal: Principal? = nil,
        host: String? = nil,
        operation: AccessOperation? = nil, permission: Permission? = nil
    ) {
        self.type = type
        self.name = name
        self.pattern = pattern
        self.principal = principal
        self.host = host
        self.operation = operation
        self.permission = permission
    }

    package func matches(_ rule: AccessRule) -> Bool {
        (type ?? rule.type) == rule.type && matchesName(of: rule) && (principal ?? rule.principal) == rule.principal
            && (host ?? rule.host) == rule.host && (operation ?? rule.operation) == rule.operation
            && (permission ?? rule.permission) == rule.permission
    }

    private func matchesName(of rule: AccessRule) -> Bool {
        switch pattern {
        case .exactly(let pattern) where pattern != rule.pattern: false
        case .any, .exactly: (name ?? rule.name) == rule.name
        case .covering: name.map(rule.covers) ?? true
        }
    }
}

extension AccessRules {
    /// The ACLs that match `filter`, sorted by resource.
    package func matching(_ filter: AccessFilter) -> [(id: Uuid, rule: AccessRule)] {
        byId.filter { filter.matches($0.value) }.map { (id: $0.key, rule: $0.value) }.sorted {
            ($0.rule.type.rawValue, $0.rule.name, $0.rule.pattern.rawValue, $0.id)
                < ($1.rule.type.rawValue, $1.rule.name, $1.rule.pattern.rawValue, $1.id)
        }
    }
}

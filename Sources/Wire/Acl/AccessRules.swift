// All ACLs, indexed by resource name and principal so that authorization time does not grow with their number.

package import Basics

package struct AccessRules: Sendable {
    private struct NameAndPrincipal: Hashable {
        var name: String
        var principal: Principal
    }

    private struct PrincipalAndType: Hashable {
        var principal: Principal
        var type: ResourceType
    }

    /// The rules for literal names, or for prefixes.
    private struct Named {
        /// How many rules there are for each name.
        var counts = SharedDictionary<String, Int>()
        var rules = SharedDictionary<NameAndPrincipal, [AccessRule]>()

        mutating func insert(_ rule: AccessRule) {
            counts[rule.name, default: 0] += 1
            rules[NameAndPrincipal(name: rule.name, principal: rule.principal), default: []].append(rule)
        }

        /// Takes one copy of `rule` away: two rules with different ids can be equal.
        mutating func remove(_ rule: AccessRule) {
            let key = NameAndPrincipal(name: rule.name, principal: rule.principal)
            guard var left = rules[key], let index = left.firstIndex(of: rule) else { return }
            left.remove(at: index)
            rules[key] = left.isEmpty ? nil : left
            let count = (counts[rule.name] ?? 1) - 1
            counts[rule.name] = count == 0 ? nil : count
        }
    }

    /// The rules for one type of resources.
    private struct Typed {
        var literal = Named()
        var prefixed = Named()
        /// How many prefixes there are of each length in bytes.
        var prefixLengths: [Int: Int] = [:]
    }

    package private(set) var byId = SharedDictionary<Uuid, AccessRule>()
    private var types: [ResourceType: Typed] = [:]
    private var ids = SharedDictionary<PrincipalAndType, Set<Uuid>>()
    /// Grows with each change.
    package private(set) var revision = 0

    package init() {}

    /// Builds an index for callers that do not need ACL IDs.
    package init(_ rules: [AccessRule]) {
        for (index, rule) in rules.enumerated() { insert(rule, id: Uuid(high: 0, low: UInt64(index))) }
    }

    package var isEmpty: Bool { byId.isEmpty }
    package var count: Int { byId.count }

    /// Whether there is an equal rule.
    package func contains(_ rule: AccessRule) -> Bool {
        let named = rule.pattern == .literal ? types[rule.type]?.literal : types[rule.type]?.prefixed
        return named?.rules[NameAndPrincipal(name: rule.name, principal: rule.principal)]?.contains(rule) ?? false
    }

    package mutating func insert(_ rule: AccessRule, id: Uuid) {
        remove(id)
        revision += 1
        byId[id] = rule
        ids[PrincipalAndType(principal: rule.principal, type: rule.type), default: []].insert(id)
        switch rule.pattern {
        case .literal: types[rule.type, default: Typed()].literal.insert(rule)
        case .prefixed:
            if types[rule.type]?.prefixed.counts[rule.name] == nil {
                types[rule.type, default: Typed()].prefixLengths[rule.name.utf8.count, default: 0] += 1
            }
            types[rule.type, default: Typed()].prefixed.insert(rule)
        }
    }

    package mutating func remove(_ id: Uuid) {
        guard let rule = byId.removeValue(forKey: id) else { return }
        revision += 1
        let key = PrincipalAndType(principal: rule.principal, type: rule.type)
        ids[key, default: []].remove(id)
        if ids[key]?.isEmpty ?? false { ids[key] = nil }
        switch rule.pattern {
        case .literal: types[rule.type]?.literal.remove(rule)
        case .prefixed:
            types[rule.type]?.prefixed.remove(rule)
            guard types[rule.type]?.prefixed.counts[rule.name] == nil else { return }
            let length = rule.name.utf8.count
            let left = (types[rule.type]?.prefixLengths[length] ?? 1) - 1
            types[rule.type]?.prefixLengths[length] = left == 0 ? nil : left
        }
    }

    /// Calls `body` for each name or prefix with rules that covers `resource`. It gets the rules for `principal`, which
    /// are none if all of them are for others.
    func forEach(_ resource: Resource, principal: Principal, body: (ArraySlice<AccessRule>) -> Void) {
        guard let typed = types[resource.type] else { return }
        func visit(_ named: Named, _ name: String) {
            guard named.counts[name] != nil else { return }
            body((named.rules[NameAndPrincipal(name: name, principal: principal)] ?? [])[...])
            guard principal != AccessRule.everybody else { return }
            if let shared = named.rules[NameAndPrincipal(name: name, principal: AccessRule.everybody)] {
                body(shared[...])
            }
        }
        visit(typed.literal, resource.name)
        if resource.name != AccessRule.everyName { visit(typed.literal, AccessRule.everyName) }
        guard !typed.prefixLengths.isEmpty else { return }
        let name = resource.name.utf8
        for length in typed.prefixLengths.keys where length <= name.count {
            if let prefix = String(name.prefix(length)) { visit(typed.prefixed, prefix) }
        }
    }

    /// The rules for one type of resources that name `principal`, or everybody.
    func rules(for principal: Principal, type: ResourceType) -> [AccessRule] {
        Set([principal, AccessRule.everybody]).flatMap { ids[PrincipalAndType(principal: $0, type: type)] ?? [] }
            .compactMap { byId[$0] }
    }
}

extension AccessRules: Equatable {
    package static func == (left: AccessRules, right: AccessRules) -> Bool { left.byId == right.byId }
}

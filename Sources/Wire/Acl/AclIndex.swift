// All ACLs, indexed by resource name and principal so that authorization time does not grow with their number.

package import Basics

package struct AclIndex: Sendable {
    private struct NameAndPrincipal: Hashable {
        var name: String
        var principal: Principal
    }

    private struct PrincipalAndType: Hashable {
        var principal: Principal
        var type: ResourceType
    }

    /// The ACLs of one pattern type (literal or prefixed), indexed by name.
    private struct NameIndex {
        /// The number of ACLs for each name.
        var counts = SharedDictionary<String, Int>()
        var rules = SharedDictionary<NameAndPrincipal, [AclBinding]>()

        mutating func insert(_ rule: AclBinding) {
            counts[rule.name, default: 0] += 1
            rules[NameAndPrincipal(name: rule.name, principal: rule.principal), default: []].append(rule)
        }

        /// Removes one occurrence of `rule`, because ACLs with different IDs can be equal.
        mutating func remove(_ rule: AclBinding) {
            let key = NameAndPrincipal(name: rule.name, principal: rule.principal)
            guard var left = rules[key], let index = left.firstIndex(of: rule) else { return }
            left.remove(at: index)
            rules[key] = left.isEmpty ? nil : left
            let count = (counts[rule.name] ?? 1) - 1
            counts[rule.name] = count == 0 ? nil : count
        }
    }

    /// The ACLs for one resource type.
    private struct ResourceTypeIndex {
        var literal = NameIndex()
        var prefixed = NameIndex()
        /// The number of distinct prefixes of each byte length.
        var prefixLengths: [Int: Int] = [:]
    }

    package private(set) var byId = SharedDictionary<Uuid, AclBinding>()
    private var byResourceType: [ResourceType: ResourceTypeIndex] = [:]
    private var idsByPrincipal = SharedDictionary<PrincipalAndType, Set<Uuid>>()
    /// Incremented on every change.
    package private(set) var revision = 0

    package init() {}

    /// Builds an index for callers that do not need ACL IDs.
    package init(_ rules: [AclBinding]) {
        for (index, rule) in rules.enumerated() { insert(rule, id: Uuid(high: 0, low: UInt64(index))) }
    }

    package var isEmpty: Bool { byId.isEmpty }
    package var count: Int { byId.count }

    /// Whether an equal ACL exists.
    package func contains(_ rule: AclBinding) -> Bool {
        let nameIndex =
            rule.pattern == .literal ? byResourceType[rule.type]?.literal : byResourceType[rule.type]?.prefixed
        return nameIndex?.rules[NameAndPrincipal(name: rule.name, principal: rule.principal)]?.contains(rule) ?? false
    }

    package mutating func insert(_ rule: AclBinding, id: Uuid) {
        remove(id)
        revision += 1
        byId[id] = rule
        idsByPrincipal[PrincipalAndType(principal: rule.principal, type: rule.type), default: []].insert(id)
        switch rule.pattern {
        case .literal: byResourceType[rule.type, default: ResourceTypeIndex()].literal.insert(rule)
        case .prefixed:
            if byResourceType[rule.type]?.prefixed.counts[rule.name] == nil {
                byResourceType[rule.type, default: ResourceTypeIndex()].prefixLengths[
                    rule.name.utf8.count, default: 0] += 1
            }
            byResourceType[rule.type, default: ResourceTypeIndex()].prefixed.insert(rule)
        }
    }

    package mutating func remove(_ id: Uuid) {
        guard let rule = byId.removeValue(forKey: id) else { return }
        revision += 1
        let key = PrincipalAndType(principal: rule.principal, type: rule.type)
        idsByPrincipal[key, default: []].remove(id)
        if idsByPrincipal[key]?.isEmpty ?? false { idsByPrincipal[key] = nil }
        switch rule.pattern {
        case .literal: byResourceType[rule.type]?.literal.remove(rule)
        case .prefixed:
            byResourceType[rule.type]?.prefixed.remove(rule)
            guard byResourceType[rule.type]?.prefixed.counts[rule.name] == nil else { return }
            let length = rule.name.utf8.count
            let remaining = (byResourceType[rule.type]?.prefixLengths[length] ?? 1) - 1
            byResourceType[rule.type]?.prefixLengths[length] = remaining == 0 ? nil : remaining
        }
    }

    /// For each name or prefix that matches `resource` and has ACLs, calls `body` with those that apply to `principal`.
    /// The slice is empty if they are all for other principals.
    func forEach(_ resource: Resource, principal: Principal, body: (ArraySlice<AclBinding>) -> Void) {
        guard let typeIndex = byResourceType[resource.type] else { return }
        func visit(_ nameIndex: NameIndex, _ name: String) {
            guard nameIndex.counts[name] != nil else { return }
            body((nameIndex.rules[NameAndPrincipal(name: name, principal: principal)] ?? [])[...])
            guard principal != AclBinding.wildcardPrincipal else { return }
            if let shared = nameIndex.rules[NameAndPrincipal(name: name, principal: AclBinding.wildcardPrincipal)] {
                body(shared[...])
            }
        }
        visit(typeIndex.literal, resource.name)
        if resource.name != AclBinding.wildcardResource { visit(typeIndex.literal, AclBinding.wildcardResource) }
        guard !typeIndex.prefixLengths.isEmpty else { return }
        let name = resource.name.utf8
        for length in typeIndex.prefixLengths.keys where length <= name.count {
            if let prefix = String(name.prefix(length)) { visit(typeIndex.prefixed, prefix) }
        }
    }

    /// The ACLs of a resource type for `principal` or the wildcard principal.
    func rules(for principal: Principal, type: ResourceType) -> [AclBinding] {
        Set([principal, AclBinding.wildcardPrincipal]).flatMap {
            idsByPrincipal[PrincipalAndType(principal: $0, type: type)] ?? []
        }
        .compactMap { byId[$0] }
    }
}

extension AclIndex: Equatable {
    package static func == (left: AclIndex, right: AclIndex) -> Bool { left.byId == right.byId }
}

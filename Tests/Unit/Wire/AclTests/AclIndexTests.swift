// Tests that the lookups of `AclIndex` visit few ACLs, and agree with a scan of all of them.

import Acl
import Basics
import Testing

private let anna = Principal(user: "anna")

@Suite struct AclIndexTests {
    @Test func `a filter visits only the ACLs of its resource or principal`() {
        let rules = (0..<300).flatMap { number in
            [
                AclBinding(.allow, principal: anna, operation: .read, type: .topic, name: "t\(number)"),
                AclBinding(
                    .allow, principal: Principal(user: "u\(number)"), operation: .read, type: .topic,
                    name: "p\(number).", pattern: .prefixed),
            ]
        }
        let index = AclIndex(rules)
        #expect(index.candidates(for: AclFilter(name: "t7")).count == 1)
        #expect(index.candidates(for: AclFilter(name: "t7", principal: anna)).count == 1)
        #expect(index.candidates(for: AclFilter(name: "p7.x", pattern: .covering)).count == 1)
        #expect(index.candidates(for: AclFilter(principal: Principal(user: "u7"))).count == 1)
    }

    @Test(arguments: UInt64(1)...20)
    func `filters and listings agree with a scan`(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        func pick<Value>(_ values: [Value]) -> Value { values[Int.random(in: values.indices, using: &random)] }
        let topics = ["a", "a.", "a.a", "a.b", "aa", "ab", "b", "b.a", "ba", "c", "c.a", "cc"]
        let principals = [anna, Principal(user: "bob"), AclBinding.wildcardPrincipal]
        let operations: [AclOperation] = [.all, .read, .describe, .create]
        let names = topics + ["*", "d"]
        var rules: [AclBinding] = []
        for number in 0..<12 {
            let permission: Permission = number % 3 == 0 ? .deny : .allow
            let type: ResourceType = number % 4 == 1 ? .group : .topic
            let host = pick(["*", "*", "10.0.0.1"])
            rules.append(
                AclBinding(
                    permission, principal: pick(principals), operation: pick(operations), type: type, name: pick(names),
                    pattern: pick(PatternType.allCases), host: host))
        }
        var index = AclIndex(rules)
        index.remove(Uuid(high: 0, low: 0))
        for _ in 0..<20 {
            var filter = AclFilter()
            filter.pattern = pick([AclFilter.Pattern.any, .covering, .exactly(.prefixed)])
            if Bool.random(using: &random) { filter.type = .topic }
            if Bool.random(using: &random) { filter.name = pick(names) }
            if Bool.random(using: &random) { filter.principal = pick(principals) }
            if Bool.random(using: &random) { filter.operation = .read }
            let expected = index.byId.filter { filter.matches($0.value) }.map(\.key)
            #expect(index.matching(filter).map(\.id).sorted() == expected.sorted())
        }
        for isLenient in [false, true] {
            let authorizer = Authorizer(index, policy: AuthorizerSettings(allowsIfNoAclFound: isLenient))
            let expected = topics.map {
                authorizer.authorize(anna, from: nil, operation: .describe, resource: Resource(.topic, name: $0))
                    .isAllowed
            }
            #expect(
                authorizer.authorizeEach(anna, from: nil, operation: .describe, type: .topic, sortedNames: topics)
                    == expected)
        }
    }
}

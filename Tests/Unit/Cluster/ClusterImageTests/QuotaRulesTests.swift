// Compares the quota index with a reference list of the effective quota records.

import Basics
import ClusterImage
import KafkaProtocol
import Testing

/// A reference implementation that stores quotas in a list and searches it linearly.
private struct QuotaList {
    var entries: [(names: [String: String?], key: String, value: Double)] = []

    mutating func apply(_ record: ClientQuotaRecord) {
        let names = Dictionary(uniqueKeysWithValues: record.entity.map { ($0.entityType, $0.entityName) })
        entries.removeAll { $0.names == names && $0.key == record.key }
        if !record.remove { entries.append((names, record.key, record.value)) }
    }

    private func value(_ key: String, _ names: [String: String?]) -> Double? {
        entries.first { $0.names == names && $0.key == key }?.value
    }

    /// A client's quota, by Kafka's documented precedence.
    func limit(_ key: String, user: String, id: String) -> Double? {
        let user: [String: String?] = ["user": user]
        let anyUser: [String: String?] = ["user": nil]
        let named: [String: String?] = ["client-id": id]
        let anyId: [String: String?] = ["client-id": nil]
        let order: [([String: String?], [String: String?])] = [
            (user, named), (user, anyId), (user, [:]), (anyUser, named), (anyUser, anyId), (anyUser, [:]), ([:], named),
            ([:], anyId),
        ]
        return order.lazy.filter { !id.isEmpty || $0.1.isEmpty }
            .compactMap { value(key, $0.0.merging($0.1) { first, _ in first }) }.first
    }
}

@Suite struct QuotaRulesTests {
    private static let names: [String?] = [nil, "a", "b", "a,client-id=b"]

    private func record(_ random: inout SeededRandom) -> ClientQuotaRecord {
        let types =
            [["user"], ["client-id"], ["user", "client-id"], ["client-id", "user"]].randomElement(using: &random) ?? []
        return ClientQuotaRecord {
            $0.entity = types.map { type in
                ClientQuotaRecord.EntityData {
                    $0.entityType = type
                    $0.entityName = Self.names.randomElement(using: &random) ?? nil
                }
            }
            $0.key = (Bool.random(using: &random) ? QuotaKind.produce : .fetch).rawValue
            $0.value = Double(Int.random(in: 1...1000, using: &random))
            $0.remove = Int.random(in: 0...2, using: &random) == 0
        }
    }

    @Test func `quota lookup matches the reference implementation`() {
        for seed in UInt64(1)...100 {
            var random = SeededRandom(seed: seed)
            var rules = QuotaRules()
            var list = QuotaList()
            for _ in 0..<Int.random(in: 0...15, using: &random) {
                let record = record(&random)
                rules.apply(record)
                list.apply(record)
                for kind in [QuotaKind.produce, .fetch] {
                    #expect(rules.isLimited(kind) == list.entries.contains { $0.key == kind.rawValue })
                    for user in ["a", "b", "c"] {
                        for id in ["a", "b", "c", ""] {
                            let match = rules.match(kind, client: QuotaClient(user: user, clientId: id))
                            #expect(
                                match?.limit == list.limit(kind.rawValue, user: user, id: id),
                                "seed \(seed): \(user), \(id)")
                        }
                    }
                }
            }
            #expect(rules.sorted.reduce(0) { $0 + $1.values.count } == list.entries.count)
        }
    }

    private static func rules(_ entries: [([String: String?], QuotaKind, Double)]) -> QuotaRules {
        var rules = QuotaRules()
        for (names, kind, value) in entries {
            rules.apply(
                ClientQuotaRecord {
                    $0.entity = names.map { type, name in
                        ClientQuotaRecord.EntityData {
                            $0.entityType = type
                            $0.entityName = name
                        }
                    }
                    $0.key = kind.rawValue
                    $0.value = value
                })
        }
        return rules
    }

    @Test func `a user's clients share its quota, and the default quota is per user`() {
        let rules = Self.rules([
            (["user": "a"], .fetch, 1), (["user": nil], .fetch, 2), (["client-id": "x"], .produce, 3),
            (["user": "a", "client-id": nil], .produce, 4),
        ])
        func sharedBy(_ kind: QuotaKind, _ user: String, _ id: String) -> QuotaClient? {
            rules.match(kind, client: QuotaClient(user: user, clientId: id))?.sharedBy
        }
        #expect(sharedBy(.fetch, "a", "x") == sharedBy(.fetch, "a", "y"))
        #expect(sharedBy(.fetch, "b", "x") == sharedBy(.fetch, "b", "y"))
        #expect(sharedBy(.fetch, "b", "x") != sharedBy(.fetch, "c", "x"))
        #expect(sharedBy(.produce, "b", "x") == sharedBy(.produce, "c", "x"))
        #expect(sharedBy(.produce, "a", "x") != sharedBy(.produce, "a", "y"))
        #expect(sharedBy(.produce, "b", "y") == nil)
    }

    @Test func `an IP quota applies to every notation of the address`() {
        let rules = Self.rules([
            (["ip": "10.0.0.1"], .connection, 1), (["ip": "::1"], .connection, 2), (["ip": nil], .connection, 3),
        ])
        for (ip, limit) in ["10.0.0.1": 1.0, "::ffff:10.0.0.1": 1, "0:0:0:0:0:0:0:1": 2, "10.0.0.2": 3] {
            #expect(rules.connectionRate(of: ip) == limit, "\(ip)")
        }
    }

    @Test func `filters match as in Kafka`() {
        let rules = Self.rules([
            (["user": "a"], .fetch, 1), (["user": nil], .fetch, 2), (["user": "a", "client-id": "x"], .fetch, 3),
            (["client-id": "x"], .fetch, 4), (["ip": "10.0.0.1"], .connection, 5),
        ])
        func describe(_ components: [(String, Int8, String?)], strict: Bool = false) -> [Double]? {
            let response = rules.describe(
                DescribeClientQuotasRequest {
                    $0.strict = strict
                    $0.components = components.map { type, match, name in
                        DescribeClientQuotasRequest.ComponentData {
                            $0.entityType = type
                            $0.matchType = match
                            $0.match = name
                        }
                    }
                })
            #expect((response.entries == nil) == response.errorCode.isError)
            return response.entries?.flatMap { $0.values.map(\.value) }.sorted()
        }
        #expect(describe([]) == [1, 2, 3, 4, 5])
        #expect(describe([], strict: true) == [])
        #expect(describe([("user", 0, "a")]) == [1, 3])
        #expect(describe([("user", 0, "a")], strict: true) == [1])
        #expect(describe([("user", 1, nil)]) == [2])
        #expect(describe([("user", 2, nil)]) == [1, 2, 3])
        #expect(describe([("client-id", 2, nil)], strict: true) == [4])
        #expect(describe([("user", 2, nil), ("client-id", 0, "x")], strict: true) == [3])
        #expect(describe([("ip", 2, nil)]) == [5])
        for invalidFilter: [(String, Int8, String?)] in [
            [("", 0, "a")], [("group", 0, "a")], [("user", 0, nil)], [("user", 1, "a")], [("user", 2, "a")],
            [("user", 3, nil)], [("user", 2, nil), ("user", 2, nil)], [("ip", 2, nil), ("user", 2, nil)],
        ] {
            #expect(describe(invalidFilter) == nil, "\(invalidFilter)")
        }
    }
}

// Tests the lookups of `QuotaRules` as entities are added and removed.

import ClusterImage
import KafkaProtocol
import Testing

extension QuotaRules {
    fileprivate mutating func set(_ entity: QuotaEntity, to limit: Double?) {
        apply(
            ClientQuotaRecord {
                $0.entity = entity.sorted.map { type, name in
                    ClientQuotaRecord.EntityData {
                        $0.entityType = type
                        $0.entityName = name
                    }
                }
                $0.key = QuotaKind.produce.rawValue
                $0.value = limit ?? 0
                $0.remove = limit == nil
            })
    }
}

@Suite struct QuotaRulesTests {
    @Test func `removing a quota reveals the next in order of precedence`() {
        let client = QuotaClient(user: "u", clientId: "c")
        let user = QuotaClient(user: "u", clientId: "")
        let id = QuotaClient(user: "", clientId: "c")
        let order: [(entity: QuotaEntity, sharedBy: QuotaClient)] = [
            (QuotaEntity(user: "u", clientId: "c"), client), (QuotaEntity(user: "u", clientId: nil), client),
            (QuotaEntity(user: "u"), user), (QuotaEntity(user: nil, clientId: "c"), client),
            (QuotaEntity(user: nil, clientId: nil), client), (QuotaEntity(user: nil), user),
            (QuotaEntity(clientId: "c"), id), (QuotaEntity(clientId: nil), id),
        ]
        var rules = QuotaRules()
        for (index, rule) in order.enumerated() { rules.set(rule.entity, to: Double(index + 1)) }
        for (index, rule) in order.enumerated() {
            let match = rules.match(.produce, client: client)
            #expect(match?.limit == Double(index + 1) && match?.sharedBy == rule.sharedBy)
            rules.set(rule.entity, to: nil)
        }
        #expect(rules == QuotaRules() && rules.match(.produce, client: client) == nil)
    }

    @Test func `a filter visits only the entities with its rarest name`() {
        var rules = QuotaRules()
        for number in 0..<200 { rules.set(QuotaEntity(user: "u", clientId: "c\(number)"), to: 1) }
        rules.set(QuotaEntity(user: nil), to: 1)
        let one = QuotaEntity(user: "u", clientId: "c7")
        #expect(rules.candidates(with: one.names) == [one])
        #expect(rules.candidates(with: QuotaEntity(user: nil).names) == [QuotaEntity(user: nil)])
        rules.set(one, to: nil)
        #expect(rules.candidates(with: one.names).isEmpty)
    }
}

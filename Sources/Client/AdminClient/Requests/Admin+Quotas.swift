// Lists and alters client quotas (KIP-546).

import Basics
package import ClientCore
import KafkaProtocol

/// The quotas of one entity: a user, a client id, both, or an IP address.
package struct QuotaInfo: Sendable {
    /// Entity names keyed by entity type: `user`, `client-id` or `ip`. A nil name means the default entity.
    package var names: [String: String?]
    /// Quota values keyed by their protocol names.
    package var values: [String: Double]

    /// Describes an entity, for example `user alice with every client-id`.
    package static func text(_ names: [String: String?]) -> String {
        names.sorted { $0.key > $1.key }.map { type, name in name.map { "\(type) \($0)" } ?? "every \(type)" }.joined(
            separator: " with ")
    }
}

extension Admin {
    package func listQuotas(completion: @escaping ResultHandler<[QuotaInfo]>) {
        send(DescribeClientQuotasRequest(), to: .any, completion: completion) { response throws(ClientError) in
            try response.errorCode.check("the list of quotas", message: response.errorMessage)
            return (response.entries ?? []).map { entry in
                QuotaInfo(
                    names: Dictionary(entry.entity.map { ($0.entityType, $0.entityName) }) { first, _ in first },
                    values: Dictionary(entry.values.map { ($0.key, $0.value) }) { first, _ in first })
            }
        }
    }

    /// Sets the limits in `values` for the entity with `names`, and removes those that are nil.
    package func alterQuotas(
        of names: [String: String?], values: [String: Double?], completion: @escaping ResultHandler<Void>
    ) {
        let request = AlterClientQuotasRequest {
            $0.entries = [
                AlterClientQuotasRequest.EntryData {
                    $0.entity = names.sorted { $0.key > $1.key }.map { type, name in
                        AlterClientQuotasRequest.EntityData {
                            $0.entityType = type
                            $0.entityName = name
                        }
                    }
                    $0.ops = values.sorted { $0.key < $1.key }.map { key, value in
                        AlterClientQuotasRequest.OpData {
                            $0.key = key
                            $0.value = value ?? 0
                            $0.remove = value == nil
                        }
                    }
                }
            ]
        }
        send(request, to: .any, completion: completion) { response throws(ClientError) in
            for entry in response.entries { try entry.errorCode.check("the quota", message: entry.errorMessage) }
        }
    }
}

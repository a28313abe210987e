// Recreates the client quotas listed in a recorded DescribeClientQuotas response.

import Basics
import KafkaProtocol

extension ReplayFixture {
    /// Sets the quotas in `entries`, and removes all others.
    func makeQuotas(_ entries: [DescribeClientQuotasResponse.EntryData]) throws {
        let present = try peer.call(DescribeClientQuotasRequest(), version: 1).entries ?? []
        try alterQuotas(present, isRemoval: true)
        try alterQuotas(entries, isRemoval: false)
    }

    private func alterQuotas(_ entries: [DescribeClientQuotasResponse.EntryData], isRemoval: Bool) throws {
        let request = AlterClientQuotasRequest {
            $0.entries = entries.map { entry in
                AlterClientQuotasRequest.EntryData {
                    $0.entity = entry.entity.map { part in
                        AlterClientQuotasRequest.EntityData {
                            $0.entityType = part.entityType
                            $0.entityName = part.entityName
                        }
                    }
                    $0.ops = entry.values.map { value in
                        AlterClientQuotasRequest.OpData {
                            $0.key = value.key
                            $0.value = value.value
                            $0.remove = isRemoval
                        }
                    }
                }
            }
        }
        let errors = try peer.call(request, version: 1).entries.map(\.errorCode).filter(\.isError)
        guard errors.isEmpty else { throw TestFailure("the quotas were not changed: \(errors)") }
    }
}

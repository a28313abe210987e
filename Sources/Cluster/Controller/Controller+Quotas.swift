// Controller logic for client quota changes (KIP-546). Each entity succeeds or fails independently.

import Basics
import ClusterImage
package import KafkaProtocol

extension Controller {
    /// Handles AlterClientQuotas.
    package func alterQuotas(_ request: AlterClientQuotasRequest) -> ControllerResult<AlterClientQuotasResponse> {
        var order: [QuotaEntity] = []
        var results: [QuotaEntity: Result<[ClientQuotaRecord], ApiError>] = [:]
        for entry in request.entries {
            let entity = QuotaEntity(
                Dictionary(entry.entity.map { ($0.entityType, $0.entityName) }) { _, last in last })
            guard results[entity] == nil else {
                results[entity] = .failure(
                    ApiError(.invalidRequest, message: "Ignoring duplicate entity \(entity.displayName)"))
                continue
            }
            order.append(entity)
            results[entity] = Result { () throws(ApiError) in try quotaRecords(entry, entity: entity) }
        }
        var decision = ControllerResult(response: AlterClientQuotasResponse())
        for entity in order {
            var error: ApiError?
            switch results[entity] {
            case .success(let records):
                decision.records += records.map { VersionedRecord(.clientQuota($0), version: 0) }
            case .failure(let failure): error = failure
            case nil: break
            }
            decision.response.entries.append(Controller.quotaResult(entity, error: error))
        }
        if let error = decision.batchSizeError() {
            return ControllerResult(
                response: AlterClientQuotasResponse {
                    $0.entries = order.map { Controller.quotaResult($0, error: error) }
                }
            )
        }
        if request.validateOnly { decision.records = [] }
        return decision
    }

    private static func quotaResult(_ entity: QuotaEntity, error: ApiError?) -> AlterClientQuotasResponse.EntryData {
        AlterClientQuotasResponse.EntryData {
            $0.errorCode = error?.code ?? .none
            $0.errorMessage = error?.message
            $0.entity = entity.sorted.map { type, name in
                AlterClientQuotasResponse.EntityData {
                    $0.entityType = type
                    $0.entityName = name
                }
            }
        }
    }

    /// Returns records for the requested quotas of `entity` that differ from the current values.
    private func quotaRecords(
        _ entry: AlterClientQuotasRequest.EntryData, entity: QuotaEntity
    ) throws(ApiError) -> [ClientQuotaRecord] {
        let kinds = try Controller.quotaKinds(of: entity)
        let current = image.quotas[entity]
        var seen: Set<String> = []
        var records: [ClientQuotaRecord] = []
        for change in entry.ops {
            guard seen.insert(change.key).inserted else {
                throw ApiError(
                    .invalidRequest,
                    message:
                        "Duplicate quota key \(change.key) not updating quota for this entity \(entity.displayName)")
            }
            if !change.remove { try Controller.checkQuota(change.key, value: change.value, kinds: kinds) }
            guard current[change.key] != (change.remove ? nil : change.value) else { continue }
            records.append(
                ClientQuotaRecord {
                    $0.entity = entity.sorted.map { type, name in
                        ClientQuotaRecord.EntityData {
                            $0.entityType = type
                            $0.entityName = name
                        }
                    }
                    $0.key = change.key
                    $0.value = change.remove ? 0 : change.value
                    $0.remove = change.remove
                })
        }
        return records
    }

    /// Validates `entity` and returns the quota types that it supports.
    private static func quotaKinds(of entity: QuotaEntity) throws(ApiError) -> [QuotaKind] {
        guard !entity.names.isEmpty else {
            throw ApiError(.invalidRequest, message: "Invalid empty client quota entity")
        }
        for (type, name) in entity.sorted {
            guard [QuotaEntity.user, QuotaEntity.clientId, QuotaEntity.ip].contains(type) else {
                throw ApiError(.invalidRequest, message: "Unhandled client quota entity type: \(type)")
            }
            if name?.isEmpty ?? false { throw ApiError(.invalidRequest, message: "Empty \(type) not supported") }
        }
        guard let ip = entity.names[QuotaEntity.ip] else { return [.produce, .fetch, .request, .mutation] }
        guard entity.names.count == 1 else {
            throw ApiError(
                .invalidRequest,
                message: "Invalid quota entity combination, IP entity should not be combined with User or ClientId")
        }
        // Reject host names, which could resolve to a different address on each node.
        if let ip, HostAddress(ip) == nil {
            throw ApiError(.invalidRequest, message: "\(ip) is not a valid IP address.")
        }
        return [.connection]
    }

    private static func checkQuota(_ key: String, value: Double, kinds: [QuotaKind]) throws(ApiError) {
        guard let kind = kinds.first(where: { $0.rawValue == key }) else {
            throw ApiError(.invalidRequest, message: "Invalid configuration key \(key)")
        }
        guard value > 0 else { throw ApiError(.invalidRequest, message: "Quota \(key) must be greater than 0") }
        let limit: (type: String, value: Double)? =
            switch kind {
            case .produce, .fetch: ("a LONG", Double(Int64.max))
            case .connection: ("an INT", Double(Int32.max))
            case .request, .mutation: nil
            }
        guard let limit else { return }
        guard value <= limit.value else {
            throw ApiError(.invalidRequest, message: "Proposed value for \(key) is too large for \(limit.type).")
        }
        guard value.truncatingRemainder(dividingBy: 1) <= 1e-6 else {
            throw ApiError(.invalidRequest, message: "\(key) cannot be a fractional value.")
        }
    }
}

extension QuotaEntity {
    /// The entity formatted for error messages.
    fileprivate var displayName: String {
        sorted.map { "\($0.type)=\($0.name ?? "<default>")" }.joined(separator: ", ")
    }
}

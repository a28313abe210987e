// DescribeClientQuotas: the quotas that match a filter.

package import KafkaProtocol

extension QuotaRules {
    /// A filter's condition on one entity type (user, client ID or IP).
    private enum Condition: Equatable {
        /// The name, or nil for the default.
        case name(String?)
        case any
    }

    private struct InvalidFilter: Error {
        var code = ErrorCode.invalidRequest
        var message: String
    }

    package func describe(_ request: DescribeClientQuotasRequest) -> DescribeClientQuotasResponse {
        do throws(InvalidFilter) {
            let filter = try QuotaRules.filter(request.components)
            var names: [String: String?] = [:]
            for case (let type, .name(let name)) in filter { names.updateValue(name, forKey: type) }
            let matching = candidates(with: names).filter { entity in
                // A strict filter without components matches nothing, because every entity has at least one component.
                guard !request.strict || entity.names.count == filter.count else { return false }
                return filter.allSatisfy { type, condition in
                    guard let name = entity.names[type] else { return false }
                    return condition == .any || condition == .name(name)
                }
            }
            let entries = sorted(matching).map { QuotaRules.entry($0.entity, values: $0.values) }
            return DescribeClientQuotasResponse { $0.entries = entries }
        } catch {
            return DescribeClientQuotasResponse {
                $0.errorCode = error.code
                $0.errorMessage = error.message
                $0.entries = nil
            }
        }
    }

    private static func filter(
        _ components: [DescribeClientQuotasRequest.ComponentData]
    ) throws(InvalidFilter) -> [String: Condition] {
        var filter: [String: Condition] = [:]
        for component in components {
            let type = component.entityType
            guard !type.isEmpty else { throw InvalidFilter(message: "Invalid empty entity type.") }
            guard filter[type] == nil else {
                throw InvalidFilter(message: "Entity type \(type) cannot appear more than once in the filter.")
            }
            guard [QuotaEntity.user, QuotaEntity.clientId, QuotaEntity.ip].contains(type) else {
                throw InvalidFilter(code: .unsupportedVersion, message: "Unsupported entity type \(type)")
            }
            switch (component.matchType, component.match) {
            case (0, let name?): filter[type] = .name(name)
            case (0, nil):
                throw InvalidFilter(message: "Request specified MATCH_TYPE_EXACT, but set match string to null.")
            case (1, nil): filter[type] = .name(nil)
            case (2, nil): filter[type] = .any
            case (1, _), (2, _):
                let name = component.matchType == 1 ? "MATCH_TYPE_DEFAULT" : "MATCH_TYPE_SPECIFIED"
                throw InvalidFilter(message: "Request specified \(name), but also specified a match string.")
            default: throw InvalidFilter(message: "Unknown match type \(component.matchType)")
            }
        }
        if filter[QuotaEntity.ip] != nil, filter.count > 1 {
            throw InvalidFilter(
                message:
                    """
                    Invalid entity filter component combination. IP filter component should not be used with user \
                    or clientId filter component.
                    """)
        }
        return filter
    }

    private static func entry(
        _ entity: QuotaEntity, values: [(key: String, value: Double)]
    ) -> DescribeClientQuotasResponse.EntryData {
        DescribeClientQuotasResponse.EntryData {
            $0.entity = entity.sorted.map { type, name in
                DescribeClientQuotasResponse.EntityData {
                    $0.entityType = type
                    $0.entityName = name
                }
            }
            $0.values = values.map { key, value in
                DescribeClientQuotasResponse.ValueData {
                    $0.key = key
                    $0.value = value
                }
            }
        }
    }
}

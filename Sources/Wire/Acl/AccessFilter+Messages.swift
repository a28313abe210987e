// Converts ACL filters to and from their wire form, in which code 1 means ANY.

import Basics
package import KafkaProtocol

extension AccessFilter {
    /// Nil if a number has no meaning.
    package init?(_ filter: DeleteAclsRequest.DeleteAclsFilter) {
        self.init(
            type: filter.resourceTypeFilter, name: filter.resourceNameFilter, pattern: filter.patternTypeFilter,
            principal: filter.principalFilter, host: filter.hostFilter, operation: filter.operation,
            permission: filter.permissionType)
    }

    /// Nil if a number has no meaning.
    package init?(_ request: DescribeAclsRequest) {
        self.init(
            type: request.resourceTypeFilter, name: request.resourceNameFilter, pattern: request.patternTypeFilter,
            principal: request.principalFilter, host: request.hostFilter, operation: request.operation,
            permission: request.permissionType)
    }

    private init?(
        type: Int8, name: String?, pattern: Int8, principal: String?, host: String?, operation: Int8, permission: Int8
    ) {
        func isKnown<Value: RawRepresentable<Int8>>(_ number: Int8, _ type: Value.Type) -> Bool {
            number == 1 || type.init(rawValue: number) != nil
        }
        guard isKnown(type, ResourceType.self), isKnown(operation, AccessOperation.self),
            isKnown(permission, Permission.self),
            let names = Pattern(number: pattern)
        else { return nil }
        self.init(
            type: ResourceType(rawValue: type), name: name, pattern: names,
            // A text without a type is the name of nobody.
            principal: principal.map { Principal($0) ?? Principal(type: "", name: $0) }, host: host,
            operation: AccessOperation(rawValue: operation), permission: Permission(rawValue: permission))
    }
}

extension AccessFilter {
    package var request: DescribeAclsRequest {
        DescribeAclsRequest {
            $0.resourceTypeFilter = type?.rawValue ?? 1
            $0.resourceNameFilter = name
            $0.patternTypeFilter = pattern.number
            $0.principalFilter = principal?.description
            $0.hostFilter = host
            $0.operation = operation?.rawValue ?? 1
            $0.permissionType = permission?.rawValue ?? 1
        }
    }

    package var deletion: DeleteAclsRequest.DeleteAclsFilter {
        DeleteAclsRequest.DeleteAclsFilter {
            $0.resourceTypeFilter = type?.rawValue ?? 1
            $0.resourceNameFilter = name
            $0.patternTypeFilter = pattern.number
            $0.principalFilter = principal?.description
            $0.hostFilter = host
            $0.operation = operation?.rawValue ?? 1
            $0.permissionType = permission?.rawValue ?? 1
        }
    }
}

extension AccessFilter.Pattern {
    fileprivate var number: Int8 {
        switch self {
        case .any: 1
        case .covering: 2
        case .exactly(let pattern): pattern.rawValue
        }
    }

    fileprivate init?(number: Int8) {
        switch number {
        case 1: self = .any
        case 2: self = .covering
        default:
            guard let pattern = PatternType(rawValue: number) else { return nil }
            self = .exactly(pattern)
        }
    }
}

// Converts ACL filters to and from their wire form, in which code 1 means ANY.

import Basics
package import KafkaProtocol

extension AclFilter {
    /// Returns nil if the filter contains an unknown code.
    package init?(_ filter: DeleteAclsRequest.DeleteAclsFilter) {
        self.init(
            type: filter.resourceTypeFilter, name: filter.resourceNameFilter, pattern: filter.patternTypeFilter,
            principal: filter.principalFilter, host: filter.hostFilter, operation: filter.operation,
            permission: filter.permissionType)
    }

    /// Returns nil if the request contains an unknown code.
    package init?(_ request: DescribeAclsRequest) {
        self.init(
            type: request.resourceTypeFilter, name: request.resourceNameFilter, pattern: request.patternTypeFilter,
            principal: request.principalFilter, host: request.hostFilter, operation: request.operation,
            permission: request.permissionType)
    }

    private init?(
        type: Int8, name: String?, pattern: Int8, principal: String?, host: String?, operation: Int8, permission: Int8
    ) {
        func isKnown<Value: RawRepresentable<Int8>>(_ code: Int8, _ type: Value.Type) -> Bool {
            code == 1 || type.init(rawValue: code) != nil
        }
        guard isKnown(type, ResourceType.self), isKnown(operation, AclOperation.self),
            isKnown(permission, Permission.self), let patternFilter = Pattern(code: pattern)
        else { return nil }
        self.init(
            type: ResourceType(rawValue: type), name: name, pattern: patternFilter,
            // A principal without a type prefix matches no user.
            principal: principal.map { Principal($0) ?? Principal(type: "", name: $0) }, host: host,
            operation: AclOperation(rawValue: operation), permission: Permission(rawValue: permission))
    }
}

extension AclFilter {
    package var describeRequest: DescribeAclsRequest {
        DescribeAclsRequest {
            $0.resourceTypeFilter = type?.rawValue ?? 1
            $0.resourceNameFilter = name
            $0.patternTypeFilter = pattern.code
            $0.principalFilter = principal?.description
            $0.hostFilter = host
            $0.operation = operation?.rawValue ?? 1
            $0.permissionType = permission?.rawValue ?? 1
        }
    }

    package var deleteFilter: DeleteAclsRequest.DeleteAclsFilter {
        DeleteAclsRequest.DeleteAclsFilter {
            $0.resourceTypeFilter = type?.rawValue ?? 1
            $0.resourceNameFilter = name
            $0.patternTypeFilter = pattern.code
            $0.principalFilter = principal?.description
            $0.hostFilter = host
            $0.operation = operation?.rawValue ?? 1
            $0.permissionType = permission?.rawValue ?? 1
        }
    }
}

extension AclFilter.Pattern {
    fileprivate var code: Int8 {
        switch self {
        case .any: 1
        case .covering: 2
        case .exactly(let pattern): pattern.rawValue
        }
    }

    fileprivate init?(code: Int8) {
        switch code {
        case 1: self = .any
        case 2: self = .covering
        default:
            guard let pattern = PatternType(rawValue: code) else { return nil }
            self = .exactly(pattern)
        }
    }
}

// Access rules as records of the metadata.

package import Basics
package import KafkaProtocol

extension AccessRule {
    /// Nil for a rule of an unknown kind.
    package init?(_ record: AccessControlEntryRecord) {
        guard let type = ResourceType(rawValue: record.resourceType),
            let pattern = PatternType(rawValue: record.patternType),
            let operation = AccessOperation(rawValue: record.operation),
            let permission = Permission(rawValue: record.permissionType),
            let principal = Principal(record.principal)
        else { return nil }
        self.init(
            permission, principal: principal, operation: operation, type: type, name: record.resourceName,
            pattern: pattern, host: record.host)
    }

    package func record(_ id: Uuid) -> AccessControlEntryRecord {
        AccessControlEntryRecord {
            $0.id = id
            $0.resourceType = type.rawValue
            $0.resourceName = name
            $0.patternType = pattern.rawValue
            $0.principal = "\(principal)"
            $0.host = host
            $0.operation = operation.rawValue
            $0.permissionType = permission.rawValue
        }
    }
}

extension AccessRule {
    /// The rules of a response to DescribeAcls; those of an unknown kind are left out.
    package static func rules(_ response: DescribeAclsResponse) -> [AccessRule] {
        response.resources.flatMap { resource in
            resource.acls.compactMap { entry in
                AccessRule(
                    AccessControlEntryRecord {
                        $0.resourceType = resource.resourceType
                        $0.resourceName = resource.resourceName
                        $0.patternType = resource.patternType
                        $0.principal = entry.principal
                        $0.host = entry.host
                        $0.operation = entry.operation
                        $0.permissionType = entry.permissionType
                    })
            }
        }
    }

    /// The rules of a response to DeleteAcls, each once.
    package static func rules(_ response: DeleteAclsResponse) -> [AccessRule] {
        var seen: Set<AccessRule> = []
        return response.filterResults.flatMap(\.matchingAcls).compactMap { entry in
            AccessRule(
                AccessControlEntryRecord {
                    $0.resourceType = entry.resourceType
                    $0.resourceName = entry.resourceName
                    $0.patternType = entry.patternType
                    $0.principal = entry.principal
                    $0.host = entry.host
                    $0.operation = entry.operation
                    $0.permissionType = entry.permissionType
                })
        }.filter { seen.insert($0).inserted }
    }

    package var creation: CreateAclsRequest.AclCreation {
        CreateAclsRequest.AclCreation {
            $0.resourceType = type.rawValue
            $0.resourceName = name
            $0.resourcePatternType = pattern.rawValue
            $0.principal = "\(principal)"
            $0.host = host
            $0.operation = operation.rawValue
            $0.permissionType = permission.rawValue
        }
    }
}

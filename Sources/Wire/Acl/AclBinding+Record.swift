// Converts ACLs to and from metadata records and Kafka protocol messages.

package import Basics
package import KafkaProtocol

extension AclBinding {
    /// Returns nil if the record contains an unknown code or an invalid principal.
    package init?(_ record: AccessControlEntryRecord) {
        guard let type = ResourceType(rawValue: record.resourceType),
            let pattern = PatternType(rawValue: record.patternType),
            let operation = AclOperation(rawValue: record.operation),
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

extension AclBinding {
    /// The ACLs in a DescribeAcls response, omitting those with unknown codes.
    package static func rules(_ response: DescribeAclsResponse) -> [AclBinding] {
        response.resources.flatMap { resource in
            resource.acls.compactMap { entry in
                AclBinding(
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

    /// The distinct ACLs in a DeleteAcls response.
    package static func rules(_ response: DeleteAclsResponse) -> [AclBinding] {
        var seen: Set<AclBinding> = []
        return response.filterResults.flatMap(\.matchingAcls).compactMap { entry in
            AclBinding(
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

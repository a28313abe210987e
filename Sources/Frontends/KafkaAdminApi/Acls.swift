// DescribeAcls: lists the ACLs that match a filter, from this node's copy of the cluster metadata. A node without an
// authorizer (`node.access` is nil) responds with SECURITY_DISABLED. The controller handles CreateAcls and DeleteAcls.

import Acl
import Basics
import ClusterImage
import KafkaApi
import KafkaProtocol
import MetadataService
import ReplicaManagement

enum AclsHandler {
    private typealias AclResource = DescribeAclsResponse.DescribeAclsResource

    static func describe(_ request: DescribeAclsRequest, call: Call) {
        guard call.shard.node.access != nil else {
            return fail(.securityDisabled, message: ErrorCode.securityDisabled.aclErrorMessage, call: call)
        }
        guard let filter = AclFilter(request) else {
            return fail(
                .invalidRequest,
                message: "The ACL filter has an unknown resource type, pattern type, operation or permission.",
                call: call)
        }
        var resources: [AclResource] = []
        for (_, rule) in call.shard.view.image.acls.matching(filter) {
            if let last = resources.last, last.resourceType == rule.type.rawValue, last.resourceName == rule.name,
                last.patternType == rule.pattern.rawValue
            {
                resources[resources.count - 1].acls.append(description(rule))
            } else {
                resources.append(
                    AclResource {
                        $0.resourceType = rule.type.rawValue
                        $0.resourceName = rule.name
                        $0.patternType = rule.pattern.rawValue
                        $0.acls = [description(rule)]
                    })
            }
        }
        call.respond(DescribeAclsResponse { $0.resources = resources })
    }

    private static func fail(_ code: ErrorCode, message: String, call: Call) {
        call.respond(
            DescribeAclsResponse {
                $0.errorCode = code
                $0.errorMessage = message
            })
    }

    private static func description(_ rule: AclBinding) -> DescribeAclsResponse.AclDescription {
        DescribeAclsResponse.AclDescription {
            $0.principal = "\(rule.principal)"
            $0.host = rule.host
            $0.operation = rule.operation.rawValue
            $0.permissionType = rule.permission.rawValue
        }
    }
}

// Controller logic for CreateAcls and DeleteAcls. Each ACL is a metadata record with its own ID.

import Acl
import Basics
import ClusterImage
package import KafkaProtocol

extension Controller {
    /// The maximum number of ACLs that one request may delete.
    private static let maxDeletedAcls = 10_000

    /// Handles CreateAcls. Creating an ACL that already exists succeeds without writing a record.
    package mutating func createAcls(_ request: CreateAclsRequest) -> ControllerResult<CreateAclsResponse> {
        var created: Set<AclBinding> = []
        var decision = ControllerResult(response: CreateAclsResponse())
        for creation in request.creations {
            var result = CreateAclsResponse.AclCreationResult()
            do throws(ApiError) {
                let rule = try validatedAcl(creation)
                if !image.acls.contains(rule), created.insert(rule).inserted {
                    decision.records.append(VersionedRecord(.accessControlEntry(rule.record(newId())), version: 0))
                }
            } catch {
                result.errorCode = error.code
                result.errorMessage = error.message
            }
            decision.response.results.append(result)
        }
        guard let error = decision.batchSizeError() else { return decision }
        let result = CreateAclsResponse.AclCreationResult {
            $0.errorCode = error.code
            $0.errorMessage = error.message
        }
        return ControllerResult(response: CreateAclsResponse { $0.results = request.creations.map { _ in result } })
    }

    private func validatedAcl(_ creation: CreateAclsRequest.AclCreation) throws(ApiError) -> AclBinding {
        func invalid(_ text: String) -> ApiError { ApiError(.invalidRequest, message: text) }
        guard let type = ResourceType(rawValue: creation.resourceType) else {
            throw invalid("Invalid resourceType \(creation.resourceType): an ACL must have a specific resource type.")
        }
        guard let pattern = PatternType(rawValue: creation.resourcePatternType) else {
            throw invalid("Invalid patternType \(creation.resourcePatternType): expected LITERAL or PREFIXED.")
        }
        guard let operation = AclOperation(rawValue: creation.operation) else {
            throw invalid("Invalid operation \(creation.operation).")
        }
        guard let permission = Permission(rawValue: creation.permissionType) else {
            throw invalid("Invalid permissionType \(creation.permissionType): expected ALLOW or DENY.")
        }
        guard !creation.resourceName.isEmpty else { throw invalid("Resource name should not be empty") }
        guard type != .cluster || creation.resourceName == Resource.cluster.name else {
            throw invalid("The only valid name for the CLUSTER resource is \(Resource.cluster.name)")
        }
        guard let principal = Principal(creation.principal) else {
            throw invalid(
                "Could not parse principal from `\(creation.principal)`: expected TYPE:NAME, for instance User:alice.")
        }
        try checkHost(creation.host)
        return AclBinding(
            permission, principal: principal, operation: operation, type: type, name: creation.resourceName,
            pattern: pattern, host: creation.host)
    }

    /// The first `metadata.version` level at which ACL hosts can be CIDR ranges (KIP-1276).
    private static let cidrAclMetadataVersion: Int16 = 32

    private func checkHost(_ host: String) throws(ApiError) {
        guard !host.isEmpty else { throw ApiError(.invalidRequest, message: "Host pattern cannot be null or empty") }
        guard host.contains("/") else { return }
        guard image.level(of: "metadata.version") >= Controller.cidrAclMetadataVersion else {
            throw ApiError(
                .unsupportedVersion,
                message:
                    """
                    ACLs with CIDR ranges require metadata.version \(Controller.cidrAclMetadataVersion) or later; \
                    expected a single address, or *.
                    """
            )
        }
        guard HostPattern.network(host) != nil else {
            throw ApiError(
                .invalidRequest,
                message:
                    "Invalid CIDR notation '\(host)': expected ADDRESS/BITS, for instance 10.0.0.0/8 or 2001:db8::/32."
            )
        }
    }

    /// Handles DeleteAcls. The whole request fails if it would delete too many ACLs.
    package func deleteAcls(_ request: DeleteAclsRequest) -> ControllerResult<DeleteAclsResponse> {
        typealias Result = DeleteAclsResponse.DeleteAclsFilterResult
        var deleted: Set<Uuid> = []
        var results: [Result] = []
        for filter in request.filters {
            guard let aclFilter = AclFilter(filter) else {
                results.append(
                    Result {
                        $0.errorCode = .invalidRequest
                        $0.errorMessage =
                            "The filter has an unknown resource type, pattern type, operation or permission type."
                    })
                continue
            }
            let matching = image.acls.matching(aclFilter)
            deleted.formUnion(matching.map(\.id))
            results.append(
                Result {
                    $0.errorMessage = nil
                    $0.matchingAcls = matching.map { DeleteAclsResponse.DeleteAclsMatchingAcl($0.rule) }
                })
        }
        guard deleted.count <= Controller.maxDeletedAcls else {
            let result = Result {
                $0.errorCode = .invalidRequest
                $0.errorMessage =
                    "Cannot remove more than \(Controller.maxDeletedAcls) acls in a single delete operation."
            }
            return ControllerResult(
                response: DeleteAclsResponse { $0.filterResults = request.filters.map { _ in result } })
        }
        let records = deleted.sorted().map { id in
            VersionedRecord(.removeAccessControlEntry(RemoveAccessControlEntryRecord { $0.id = id }), version: 0)
        }
        return ControllerResult(records: records, response: DeleteAclsResponse { $0.filterResults = results })
    }
}

extension DeleteAclsResponse.DeleteAclsMatchingAcl {
    fileprivate init(_ rule: AclBinding) {
        self.init {
            $0.errorMessage = nil
            $0.resourceType = rule.type.rawValue
            $0.resourceName = rule.name
            $0.patternType = rule.pattern.rawValue
            $0.principal = "\(rule.principal)"
            $0.host = rule.host
            $0.operation = rule.operation.rawValue
            $0.permissionType = rule.permission.rawValue
        }
    }
}

// CreateAcls and DeleteAcls. Without an authorizer the response is SECURITY_DISABLED, as in Kafka: tools that mirror
// clusters expect this and continue.

import Authorization
import Controller
package import KafkaProtocol

extension CreateAclsResponse.AclCreationResult: ResultWithErrorMessage {}
extension DeleteAclsResponse.DeleteAclsFilterResult: ResultWithErrorMessage {}

extension CreateAclsRequest: ControllerRequest {
    package func handle(on driver: MetadataDriver, by _: Requester, completion: @escaping Completion) {
        guard driver.access != nil else { return completion(.success(errorResponse(.securityDisabled))) }
        driver.submitClientRequest({ $0.createAcls(self) }, completion: completion)
    }

    package func errorResponse(_ code: ErrorCode) -> Response {
        Response {
            $0.results = creations.map { _ in
                Response.AclCreationResult(denied: code) { $0.errorMessage = code.aclErrorMessage }
            }
        }
    }

    package static func errorCodes(in response: Response) -> [ErrorCode] { response.results.map(\.errorCode) }
}

extension DeleteAclsRequest: ControllerRequest {
    package func handle(on driver: MetadataDriver, by _: Requester, completion: @escaping Completion) {
        guard driver.access != nil else { return completion(.success(errorResponse(.securityDisabled))) }
        driver.submitClientRequest({ $0.deleteAcls(self) }, completion: completion)
    }

    package func errorResponse(_ code: ErrorCode) -> Response {
        Response {
            $0.filterResults = filters.map { _ in
                Response.DeleteAclsFilterResult(denied: code) { $0.errorMessage = code.aclErrorMessage }
            }
        }
    }

    package static func errorCodes(in response: Response) -> [ErrorCode] { response.filterResults.map(\.errorCode) }
}

extension ErrorCode {
    package var aclErrorMessage: String { self == .securityDisabled ? "No Authorizer is configured." : message }
}

// Authorization of the inter-broker share group state requests. A client without CLUSTER_ACTION gets an empty response.

import Acl
package import KafkaProtocol

package protocol AuthorizableShareStateRequest: AuthorizableRequest {}

extension AuthorizableShareStateRequest {
    package mutating func restrict(to access: ClientAccess, form: AuthorizationContext) -> AuthorizationOutcome<
        Response
    > {
        access.allows(.clusterAction, resource: .cluster) ? .none : .denied(Response())
    }
}

extension InitializeShareGroupStateRequest: AuthorizableShareStateRequest {}
extension ReadShareGroupStateRequest: AuthorizableShareStateRequest {}
extension WriteShareGroupStateRequest: AuthorizableShareStateRequest {}
extension DeleteShareGroupStateRequest: AuthorizableShareStateRequest {}
extension ReadShareGroupStateSummaryRequest: AuthorizableShareStateRequest {}

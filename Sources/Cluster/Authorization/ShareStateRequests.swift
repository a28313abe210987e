// Authorization of the inter-broker share group state requests. A client without CLUSTER_ACTION gets an empty response.

import Acl
package import KafkaProtocol

package protocol GuardedShareStateRequest: GuardedRequest {}

extension GuardedShareStateRequest {
    package mutating func restrict(to access: ClientAccess, form: RequestForm) -> Restriction<Response> {
        access.allows(.clusterAction, resource: .cluster) ? .none : .refused(Response())
    }
}

extension InitializeShareGroupStateRequest: GuardedShareStateRequest {}
extension ReadShareGroupStateRequest: GuardedShareStateRequest {}
extension WriteShareGroupStateRequest: GuardedShareStateRequest {}
extension DeleteShareGroupStateRequest: GuardedShareStateRequest {}
extension ReadShareGroupStateSummaryRequest: GuardedShareStateRequest {}

// Requests for the stored state of share groups, which only nodes send to each other. Without the right the response is empty.

import Access
package import WireProtocol

package protocol GuardedShareStateRequest: GuardedRequest {}

extension GuardedShareStateRequest {
    package mutating func restrict(to access: ClientAccess, _ form: RequestForm) -> Restriction<Response> {
        access.allows(.clusterAction, .cluster) ? .none : .refused(Response())
    }
}

extension InitializeShareGroupStateRequest: GuardedShareStateRequest {}
extension ReadShareGroupStateRequest: GuardedShareStateRequest {}
extension WriteShareGroupStateRequest: GuardedShareStateRequest {}
extension DeleteShareGroupStateRequest: GuardedShareStateRequest {}
extension ReadShareGroupStateSummaryRequest: GuardedShareStateRequest {}

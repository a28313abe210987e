// Handles AlterClientQuotas and enforces the controller mutation quota on partition creation and deletion (KIP-599).

import Authorization
import Basics
import ClusterImage
import Controller
import Environment
package import KafkaProtocol
import Quotas

extension MetadataDriver {
    /// Submits a partition change under the client's mutation quota. From `strictVersion` on, changes over the quota
    /// are rejected; with older versions they succeed and the client is throttled afterward.
    func submitClientRequest<Reply: ResponseMessage>(
        by requester: Requester, refusingFrom strictVersion: Int16,
        decide: (inout Controller, PartitionQuota) -> ControllerResult<Reply>,
        completion: @escaping (Result<Reply, MetadataFailure>) -> Void
    ) {
        guard let client = requester.client, controller.image.quotas.isLimited(.mutation) else {
            return self.submitClientRequest({ decide(&$0) { _ in true } }, completion: completion)
        }
        let quotaClient = QuotaClient(user: client.principal.name, clientId: client.clientId ?? "")
        let start = loop.now
        var delay = Duration.zero
        mutationQuota.setRules(controller.image.quotas)
        self.submitClientRequest({ controller in
            decide(&controller) { count in
                let result = mutationQuota.consume(
                    Double(count), of: quotaClient, at: start, isStrict: client.version >= strictVersion)
                delay = max(delay, result.delay)
                return !result.isRefused
            }
        }) { result in
            // Deduct the commit latency from the throttle time.
            let remaining = max(.zero, delay - (self.loop.now - start))
            completion(
                result.map { reply in
                    var reply = reply
                    reply.throttleTimeMs = Int32(clamping: remaining.wholeMilliseconds)
                    return reply
                })
        }
    }
}

extension AlterClientQuotasResponse.EntryData: ResultWithErrorMessage {}

extension AlterClientQuotasRequest: ControllerRequest {
    package func handle(on driver: MetadataDriver, by _: Requester, completion: @escaping Completion) {
        driver.submitClientRequest({ $0.alterQuotas(self) }, completion: completion)
    }

    package func errorResponse(_ code: ErrorCode) -> Response {
        Response {
            $0.entries = entries.map { entry in
                Response.EntryData(denied: code) {
                    $0.entity = entry.entity.map { part in
                        Response.EntityData {
                            $0.entityType = part.entityType
                            $0.entityName = part.entityName
                        }
                    }
                }
            }
        }
    }

    package func unsupportedResponse(_ reason: String) -> Response {
        Response { $0.entries = errorResponse(.unsupportedVersion).entries.explained(by: reason) }
    }

    package static func errorCodes(in response: Response) -> [ErrorCode] { response.entries.map(\.errorCode) }
}

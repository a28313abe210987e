// Validates changes to client metrics subscriptions (KIP-714) in AlterConfigs and IncrementalAlterConfigs. The broker
// checks their match patterns, because the controller does not evaluate regular expressions. The rest of the request
// goes to `CertificateChanges`, the next validation step, which forwards it to the controller.

import Authorization
import ClientTelemetry
import ClusterImage
import Controller
import KafkaApi
import KafkaProtocol

enum SubscriptionChanges {
    static func handle(_ request: some AlterRequest, call: Call) { forward(request, for: call) { call.respond($0) } }

    /// Forwards the request without the subscriptions whose patterns are invalid, and adds their errors to the
    /// response.
    static func forward<Request: AlterRequest>(
        _ request: Request, for call: Call, completion: @escaping (Request.Response) -> Void
    ) {
        // The controller rejects unauthorized requests.
        let failures = call.access?.mayConfigureNode() ?? true ? request.resources.compactMap(failure) : []
        guard !failures.isEmpty else { return CertificateChanges.forward(request, for: call, completion: completion) }
        var remaining = request
        remaining.remove(.clientMetrics, names: Set(failures.map(\.resource.name)))
        guard !remaining.resources.isEmpty else { return completion(request.mergedResponse(nil, adding: failures)) }
        CertificateChanges.forward(remaining, for: call) { completion(request.mergedResponse($0, adding: failures)) }
    }

    private static func failure(_ resource: some AlteredResource) -> AlterFailure? {
        guard resource.resourceType == ConfigurationResource.Kind.clientMetrics.rawValue else { return nil }
        for setting in resource.configs where setting.name == "match" && !setting.isRemoval {
            guard let value = setting.value, let problem = TelemetrySubscriptions.problem(withMatch: value) else {
                continue
            }
            return AlterFailure(
                resource: ConfigurationResource(.clientMetrics, name: resource.resourceName), code: .invalidConfig,
                message: "Invalid value \(value) for configuration match: \(problem)")
        }
        return nil
    }
}

extension AlteredSetting {
    /// Whether this is a DELETE or SUBTRACT operation.
    fileprivate var isRemoval: Bool {
        guard let change = self as? IncrementalAlterConfigsRequest.AlterableConfig else { return false }
        let operation = ConfigurationChange.Operation(rawValue: change.configOperation)
        return operation == .delete || operation == .subtract
    }
}

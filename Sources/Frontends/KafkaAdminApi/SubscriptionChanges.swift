// Changes of client metrics subscriptions by AlterConfigs (KIP-714). The broker checks the regular expressions in them,
// since the controller's decisions use none.

import Authorization
import ClientTelemetry
import ClusterImage
import Controller
import KafkaApi
import KafkaProtocol

enum SubscriptionChanges {
    static func handle(_ request: some AlterRequest, call: Call) { forward(request, for: call) { call.respond($0) } }

    /// Sends a request to the controller, without the subscriptions that no client could match. `completion` gets the
    /// response with their errors.
    static func forward<Request: AlterRequest>(
        _ request: Request, for call: Call, completion: @escaping (Request.Response) -> Void
    ) {
        // The controller rejects unauthorized requests.
        let failures = call.access?.mayConfigureNode() ?? true ? request.resources.compactMap(failure) : []
        guard !failures.isEmpty else { return CertificateChanges.forward(request, for: call, completion: completion) }
        var rest = request
        rest.remove(.clientMetrics, names: Set(failures.map(\.resource.name)))
        guard !rest.resources.isEmpty else { return completion(request.respond(nil, adding: failures)) }
        CertificateChanges.forward(rest, for: call) { completion(request.respond($0, adding: failures)) }
    }

    private static func failure(_ resource: some AlteredResource) -> AlterFailure? {
        guard resource.resourceType == ConfigurationResource.Kind.clientMetrics.rawValue else { return nil }
        for setting in resource.configs where setting.name == "match" && !setting.isRemoval {
            guard let value = setting.value, let problem = TelemetrySubscriptions.problem(withMatch: value) else {
                continue
            }
            return AlterFailure(
                resource: ConfigurationResource(.clientMetrics, name: resource.resourceName), code: .invalidConfig,
                text: "Invalid value \(value) for configuration match: \(problem)")
        }
        return nil
    }
}

extension AlteredSetting {
    /// Whether the value is only taken away.
    fileprivate var isRemoval: Bool {
        guard let change = self as? IncrementalAlterConfigsRequest.AlterableConfig else { return false }
        let operation = ConfigurationChange.Operation(rawValue: change.configOperation)
        return operation == .delete || operation == .subtract
    }
}

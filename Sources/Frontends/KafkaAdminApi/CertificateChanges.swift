// Validates dynamic changes to a listener's certificates (AlterConfigs, KIP-226). The affected broker checks that it
// can use the certificates before the controller stores the change, and reloads the files even if their paths are
// unchanged.

import Authorization
import Basics
import ClusterImage
import Configuration
import Controller
import Environment
import KafkaApi
import KafkaProtocol
import MetadataService
import ReplicaManagement

/// AlterConfigs or IncrementalAlterConfigs.
protocol AlterRequest: ControllerRequest, AlterConfigsRequestMessage {
    /// Returns the broker settings that result from applying `resource` to `before`.
    static func settings(after resource: Resource, before: [String: String]) -> [String: String]
}

/// A resource change that the broker rejected instead of forwarding it to the controller.
struct AlterFailure {
    var resource: ConfigurationResource
    var code: ErrorCode
    var message: String

    static func broker(_ name: String, message: String) -> AlterFailure {
        AlterFailure(resource: ConfigurationResource(.broker, name: name), code: .invalidRequest, message: message)
    }
}

enum CertificateChanges {
    /// Forwards the request to the controller without its invalid certificate changes, and adds their errors to the
    /// response. A change to another broker's certificates is invalid, because only that broker can read the files.
    static func forward<Request: AlterRequest>(
        _ request: Request, for call: Call, completion: @escaping (Request.Response) -> Void
    ) {
        let brokers = request.brokersWithNewCertificates
        let node = call.shard.node
        // Skip validation for unauthorized clients so they cannot probe the broker's files. The controller rejects the
        // request.
        guard !brokers.isEmpty, call.context.origin.kind == .broker, let security = node.security,
            call.access?.mayConfigureNode() ?? true
        else { return ControllerHandler.forward(request, for: call, completion: completion) }
        let localId = "\(node.nodeId)"
        let others = brokers.filter { $0 != localId }
        var remaining = request
        remaining.remove(.broker, names: Set(others))
        let failures = others.map { broker in
            AlterFailure.broker(broker, message: "Unexpected broker id, expected \(localId), but received \(broker)")
        }
        guard brokers.count > others.count else {
            return forward(remaining, failures: failures, call: call) { response, _ in completion(response) }
        }
        let before = call.shard.view.image.configuration(.broker, name: localId)
        let after = request.settings(ofBroker: localId, before: before).filter { ListenerKey.isKeystoreSetting($0.key) }
        let isUnchanged = before.filter { ListenerKey.isKeystoreSetting($0.key) } == after
        let confined = Confined((call: call, request: remaining, completion: completion), to: call.loop)
        node.environment.pool.run {
            let rejection = security.validationError(of: after)
            confined.confinement.post {
                var (call, remaining, completion) = confined.value
                if rejection != nil { remaining.remove(.broker, names: [localId]) }
                forward(
                    remaining, failures: failures + (rejection.map { [.broker(localId, message: $0)] } ?? []),
                    call: call
                ) {
                    response, isAccepted in
                    // If the paths changed, the files are reloaded when the metadata is applied.
                    if isAccepted, isUnchanged, rejection == nil, !remaining.validateOnly {
                        node.environment.pool.run { security.reloadCertificates() }
                    }
                    completion(response)
                }
            }
        }
    }

    /// The second argument of `completion` is whether the controller accepted all the remaining changes.
    private static func forward<Request: AlterRequest>(
        _ request: Request, failures: [AlterFailure], call: Call, completion: @escaping (Request.Response, Bool) -> Void
    ) {
        guard !request.resources.isEmpty else {
            return completion(request.mergedResponse(nil, adding: failures), false)
        }
        ControllerHandler.forward(request, for: call) { response in
            let isAccepted = !Request.errorCodes(in: response).contains { $0.isError }
            completion(request.mergedResponse(response, adding: failures), isAccepted)
        }
    }
}

/// The wire code of the BROKER resource type.
private let broker = ConfigurationResource.Kind.broker.rawValue

extension AlterRequest {
    /// The resource names (broker IDs) whose certificate settings this request changes.
    fileprivate var brokersWithNewCertificates: [String] {
        resources.filter { resource in
            resource.resourceType == broker && resource.configs.contains { ListenerKey.isKeystoreSetting($0.name) }
        }.map(\.resourceName).filter { !$0.isEmpty }
    }

    /// Returns the settings of broker `name` that result from applying this request to `before`.
    fileprivate func settings(ofBroker name: String, before: [String: String]) -> [String: String] {
        resources.filter { $0.resourceType == broker && $0.resourceName == name }.reduce(before) {
            Self.settings(after: $1, before: $0)
        }
    }

    mutating func remove(_ kind: ConfigurationResource.Kind, names: Set<String>) {
        resources.removeAll { $0.resourceType == kind.rawValue && names.contains($0.resourceName) }
    }

    func mergedResponse(_ response: Response?, adding failures: [AlterFailure]) -> Response {
        var merged = response ?? Response()
        merged.responses += failures.map {
            .init($0.resource.kind.rawValue, name: $0.resource.name, code: $0.code, message: $0.message)
        }
        return merged
    }
}

extension AlterConfigsRequest: AlterRequest {
    static func settings(after resource: AlterConfigsResource, before: [String: String]) -> [String: String] {
        var after: [String: String] = [:]
        for setting in resource.configs { after[setting.name] = setting.value }
        return after
    }
}

extension IncrementalAlterConfigsRequest: AlterRequest {
    static func settings(after resource: AlterConfigsResource, before: [String: String]) -> [String: String] {
        var after = before
        for setting in resource.configs {
            let isDeleted = setting.configOperation == ConfigurationChange.Operation.delete.rawValue
            after[setting.name] = isDeleted ? nil : setting.value
        }
        return after
    }
}

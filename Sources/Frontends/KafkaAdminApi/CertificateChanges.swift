// Changes of the certificates of a listener by AlterConfigs (KIP-226). The broker of the listener checks that it can
// use them before the controller stores the change. It reads the files again even if their names stay the same.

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
    /// The settings of a broker after the change of `resource`, given those before it.
    static func settings(after resource: Resource, before: [String: String]) -> [String: String]
}

/// Why a broker does not forward the change of a resource.
struct AlterFailure {
    var resource: ConfigurationResource
    var code: ErrorCode
    var text: String

    static func broker(_ name: String, text: String) -> AlterFailure {
        AlterFailure(resource: ConfigurationResource(.broker, name: name), code: .invalidRequest, text: text)
    }
}

enum CertificateChanges {
    /// Forwards the request without its invalid certificate changes, and adds their errors to the response.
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
        let own = "\(node.nodeId)"
        let others = brokers.filter { $0 != own }
        var rest = request
        rest.remove(.broker, names: Set(others))
        let failures = others.map { broker in
            AlterFailure.broker(broker, text: "Unexpected broker id, expected \(own), but received \(broker)")
        }
        guard brokers.count > others.count else {
            return forward(rest, failures: failures, call: call) { response, _ in completion(response) }
        }
        let before = call.shard.view.image.configuration(.broker, name: own)
        let after = request.settings(ofBroker: own, before: before).filter { ListenerKey.isStore($0.key) }
        let isSame = before.filter { ListenerKey.isStore($0.key) } == after
        let waiting = Confined((call: call, request: rest, completion: completion), to: call.loop)
        node.environment.pool.run {
            let rejection = security.rejection(of: after)
            waiting.confinement.post {
                var (call, rest, completion) = waiting.value
                if rejection != nil { rest.remove(.broker, names: [own]) }
                forward(rest, failures: failures + (rejection.map { [.broker(own, text: $0)] } ?? []), call: call) {
                    response, isDone in
                    // If the paths changed, the files are reloaded when the metadata is applied.
                    if isDone, isSame, rejection == nil, !rest.validateOnly {
                        node.environment.pool.run { security.reloadCertificates() }
                    }
                    completion(response)
                }
            }
        }
    }

    /// `completion` also learns whether the controller has accepted all that is left of the request.
    private static func forward<Request: AlterRequest>(
        _ request: Request, failures: [AlterFailure], call: Call, completion: @escaping (Request.Response, Bool) -> Void
    ) {
        guard !request.resources.isEmpty else { return completion(request.respond(nil, adding: failures), false) }
        ControllerHandler.forward(request, for: call) { response in
            let isDone = !Request.errorCodes(in: response).contains { $0.isError }
            completion(request.respond(response, adding: failures), isDone)
        }
    }
}

/// The type of the resources that are brokers.
private let broker = ConfigurationResource.Kind.broker.rawValue

extension AlterRequest {
    /// The names of the brokers with a change of certificates.
    fileprivate var brokersWithNewCertificates: [String] {
        resources.filter { resource in
            resource.resourceType == broker && resource.configs.contains { ListenerKey.isStore($0.name) }
        }.map(\.resourceName).filter { !$0.isEmpty }
    }

    /// The settings of the broker `name` after the request, given those before it.
    fileprivate func settings(ofBroker name: String, before: [String: String]) -> [String: String] {
        resources.filter { $0.resourceType == broker && $0.resourceName == name }.reduce(before) {
            Self.settings(after: $1, before: $0)
        }
    }

    mutating func remove(_ kind: ConfigurationResource.Kind, names: Set<String>) {
        resources.removeAll { $0.resourceType == kind.rawValue && names.contains($0.resourceName) }
    }

    func respond(_ response: Response?, adding failures: [AlterFailure]) -> Response {
        var whole = response ?? Response()
        whole.responses += failures.map {
            .init($0.resource.kind.rawValue, name: $0.resource.name, code: $0.code, message: $0.text)
        }
        return whole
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

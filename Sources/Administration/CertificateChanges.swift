// Changes of the certificates of a listener by AlterConfigs (KIP-226). The broker of the listener checks that it can use them
// before the controller stores the change. It reads the files again even if their names stay the same.

import Authorization
import Basics
import ClusterImage
import Configuration
import Controller
import Environment
import Metadata
import Replicas
import Serving
import WireProtocol

/// AlterConfigs or IncrementalAlterConfigs.
protocol AlterRequest: ControllerRequest, AlterConfigsRequestMessage {
    /// The settings of a broker after the change of `resource`, given those before it.
    static func settings(after resource: Resource, _ before: [String: String]) -> [String: String]
}

/// Why a broker does not forward the change of a resource.
struct AlterFailure {
    var resource: ConfigurationResource
    var code: ErrorCode
    var text: String

    static func broker(_ name: String, _ text: String) -> AlterFailure {
        AlterFailure(resource: ConfigurationResource(.broker, name), code: .invalidRequest, text: text)
    }
}

enum CertificateChanges {
    /// Sends a request to the controller, without the brokers whose certificates cannot be changed like this. `completion` gets
    /// the response with the errors of these brokers.
    static func forward<Request: AlterRequest>(
        _ request: Request, for call: Call, _ completion: @escaping (Request.Response) -> Void
    ) {
        let brokers = request.brokersWithNewCertificates
        let node = call.shard.node
        // Nobody learns of files on the broker without the right; the controller refuses the request.
        guard !brokers.isEmpty, call.context.origin.kind == .broker, let security = node.security,
            call.access?.mayConfigureNode() ?? true
        else { return ControllerHandler.forward(request, for: call, completion) }
        let own = "\(node.nodeId)"
        let others = brokers.filter { $0 != own }
        var rest = request
        rest.remove(.broker, Set(others))
        let failures = others.map { broker in
            AlterFailure.broker(broker, "Unexpected broker id, expected \(own), but received \(broker)")
        }
        guard brokers.count > others.count else {
            return forward(rest, failures, call) { response, _ in completion(response) }
        }
        let before = call.shard.view.image.configuration(.broker, own)
        let after = request.settings(ofBroker: own, before: before).filter { ListenerKey.isStore($0.key) }
        let isSame = before.filter { ListenerKey.isStore($0.key) } == after
        let waiting = Confined((call: call, request: rest, completion: completion), to: call.loop)
        node.environment.pool.run {
            let rejection = security.rejection(of: after)
            waiting.confinement.post {
                var (call, rest, completion) = waiting.value
                if rejection != nil { rest.remove(.broker, [own]) }
                forward(rest, failures + (rejection.map { [.broker(own, $0)] } ?? []), call) { response, isDone in
                    // With other names, the node reads the files when it applies the metadata.
                    if isDone, isSame, rejection == nil, !rest.validateOnly {
                        node.environment.pool.run { security.readCertificates() }
                    }
                    completion(response)
                }
            }
        }
    }

    /// `completion` also learns whether the controller has accepted all that is left of the request.
    private static func forward<Request: AlterRequest>(
        _ request: Request, _ failures: [AlterFailure], _ call: Call, _ completion: @escaping (Request.Response, Bool) -> Void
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
        resources.filter { $0.resourceType == broker && $0.resourceName == name }.reduce(before) { Self.settings(after: $1, $0) }
    }

    mutating func remove(_ kind: ConfigurationResource.Kind, _ names: Set<String>) {
        resources.removeAll { $0.resourceType == kind.rawValue && names.contains($0.resourceName) }
    }

    func respond(_ response: Response?, adding failures: [AlterFailure]) -> Response {
        var whole = response ?? Response()
        whole.responses += failures.map { .init($0.resource.kind.rawValue, $0.resource.name, $0.code, $0.text) }
        return whole
    }
}

extension AlterConfigsRequest: AlterRequest {
    static func settings(after resource: AlterConfigsResource, _ before: [String: String]) -> [String: String] {
        var after: [String: String] = [:]
        for setting in resource.configs { after[setting.name] = setting.value }
        return after
    }
}

extension IncrementalAlterConfigsRequest: AlterRequest {
    static func settings(after resource: AlterConfigsResource, _ before: [String: String]) -> [String: String] {
        var after = before
        for setting in resource.configs {
            let isDeleted = setting.configOperation == ConfigurationChange.Operation.delete.rawValue
            after[setting.name] = isDeleted ? nil : setting.value
        }
        return after
    }
}

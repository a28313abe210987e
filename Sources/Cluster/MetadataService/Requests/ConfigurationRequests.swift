// AlterConfigs replaces all values of a resource, IncrementalAlterConfigs (KIP-339) changes some. Each resource has its
// own result.

import Authorization
import Basics
import ClusterImage
import Controller
package import KafkaProtocol

extension ControllerRequest where Self: AlterConfigsRequestMessage {
    fileprivate static func response(_ results: [ResourceResult]) -> Response {
        Response { $0.responses = results.map { .init($0.type, name: $0.name, code: $0.code, message: $0.message) } }
    }
}

extension AlterConfigsRequest: ControllerRequest {
    private var changes: [ResourceChange] {
        resources.map { resource in
            ResourceChange(
                type: resource.resourceType, name: resource.resourceName,
                changes: resource.configs.map { ConfigurationChange(key: $0.name, operation: .set, value: $0.value) },
                replacesAll: true)
        }
    }

    package func handle(on driver: MetadataDriver, by _: Requester, completion: @escaping Completion) {
        driver.askController({ $0.alterConfigurations(changes, validateOnly: validateOnly) }) {
            completion($0.map(Self.response))
        }
    }
}

extension IncrementalAlterConfigsRequest: ControllerRequest {
    private var changes: [ResourceChange] {
        resources.map { resource in
            ResourceChange(
                type: resource.resourceType, name: resource.resourceName,
                changes: resource.configs.map {
                    ConfigurationChange(
                        key: $0.name, operation: ConfigurationChange.Operation(rawValue: $0.configOperation),
                        value: $0.value)
                }, replacesAll: false)
        }
    }

    package func handle(on driver: MetadataDriver, by _: Requester, completion: @escaping Completion) {
        if resources.count == 1, resources[0].resourceType == DiagnosticRpc.amqp.rawValue, !validateOnly {
            return changeDefinitions(on: driver, completion: completion)
        }
        driver.askController({ $0.alterConfigurations(changes, validateOnly: validateOnly) }) {
            completion($0.map(Self.response))
        }
    }

    private func changeDefinitions(on driver: MetadataDriver, completion: @escaping Completion) {
        driver.askController({ $0.changeDefinitions(changes[0], limits: driver.replicaLimits) }) { result in
            completion(
                result.map {
                    var response = Self.response([$0])
                    response.metadataEnd = driver.publishedImage.endOffset.rawValue
                    return response
                })
        }
    }
}

// AlterConfigs replaces all values of a resource, IncrementalAlterConfigs (KIP-339) changes some. Each resource has its own
// result.

import Authorization
import Basics
import ClusterImage
import Controller
package import WireProtocol

/// The result for one resource, which is the same in both responses.
private protocol ResourceResponse: WireStruct {
    var errorCode: ErrorCode { get set }
    var errorMessage: String? { get set }
    var resourceType: Int8 { get set }
    var resourceName: String { get set }
}

extension ResourceResponse {
    init(_ result: ResourceResult) {
        self.init()
        errorCode = result.code
        errorMessage = result.message
        resourceType = result.type
        resourceName = result.name
    }
}

extension AlterConfigsResponse.AlterConfigsResourceResponse: ResourceResponse {}
extension IncrementalAlterConfigsResponse.AlterConfigsResourceResponse: ResourceResponse {}

extension AlterConfigsRequest: ControllerRequest {
    private var changes: [ResourceChange] {
        resources.map { resource in
            ResourceChange(
                type: resource.resourceType, name: resource.resourceName,
                changes: resource.configs.map { ConfigurationChange(key: $0.name, operation: .set, value: $0.value) },
                replacesAll: true)
        }
    }

    package func decide(on driver: MetadataDriver, completion: @escaping (Result<Response, MetadataFailure>) -> Void) {
        driver.decide({ $0.alterConfigurations(changes, validateOnly: validateOnly) }) { completion($0.map(Self.response)) }
    }

    private static func response(_ results: [ResourceResult]) -> Response {
        Response { $0.responses = results.map { Response.AlterConfigsResourceResponse($0) } }
    }

    package func errorResponse(_ code: ErrorCode) -> Response { Self.response(changes.map { $0.failed(code) }) }
    package static func errorCodes(in response: Response) -> [ErrorCode] { response.responses.map(\.errorCode) }
}

extension IncrementalAlterConfigsRequest: ControllerRequest {
    private var changes: [ResourceChange] {
        resources.map { resource in
            ResourceChange(
                type: resource.resourceType, name: resource.resourceName,
                changes: resource.configs.map {
                    ConfigurationChange(
                        key: $0.name, operation: ConfigurationChange.Operation(rawValue: $0.configOperation), value: $0.value)
                }, replacesAll: false)
        }
    }

    package func decide(on driver: MetadataDriver, completion: @escaping (Result<Response, MetadataFailure>) -> Void) {
        if resources.count == 1, resources[0].resourceType == DescribeConfigsRequest.amqpType, !validateOnly {
            return changeDefinitions(on: driver, completion)
        }
        driver.decide({ $0.alterConfigurations(changes, validateOnly: validateOnly) }) { completion($0.map(Self.response)) }
    }

    private func changeDefinitions(on driver: MetadataDriver, _ completion: @escaping (Result<Response, MetadataFailure>) -> Void) {
        driver.decide({ $0.changeDefinitions(changes[0], limits: driver.replicaLimits) }) { result in
            completion(
                result.map {
                    var response = Self.response([$0])
                    response.metadataEnd = driver.publishedImage.endOffset.rawValue
                    return response
                })
        }
    }

    private static func response(_ results: [ResourceResult]) -> Response {
        Response { $0.responses = results.map { Response.AlterConfigsResourceResponse($0) } }
    }

    package func errorResponse(_ code: ErrorCode) -> Response { Self.response(changes.map { $0.failed(code) }) }
    package static func errorCodes(in response: Response) -> [ErrorCode] { response.responses.map(\.errorCode) }
}

extension ResourceChange {
    fileprivate func failed(_ code: ErrorCode) -> ResourceResult {
        ResourceResult(type: type, name: name, code: code, message: code.message)
    }
}

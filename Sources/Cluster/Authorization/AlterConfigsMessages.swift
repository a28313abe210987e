// Protocols that let AlterConfigs and IncrementalAlterConfigs share their handling code.

package import KafkaProtocol

package protocol AlteredSetting {
    var name: String { get }
    var value: String? { get }
}

/// The new settings of one resource.
package protocol AlteredResource {
    associatedtype Setting: AlteredSetting
    var resourceType: Int8 { get }
    var resourceName: String { get }
    var configs: [Setting] { get }
}

/// The per-resource result of altering or describing a configuration.
package protocol ConfigResult: ResultWithErrorMessage {
    var resourceType: Int8 { get set }
    var resourceName: String { get set }
}

extension ConfigResult {
    package init(_ type: Int8, name: String, code: ErrorCode, message: String?) {
        self.init()
        resourceType = type
        resourceName = name
        errorCode = code
        errorMessage = message
    }
}

extension DescribeConfigsResponse.DescribeConfigsResult: ConfigResult {}

package protocol AlterConfigsResponseMessage: ResponseMessage {
    associatedtype ResourceResult: ConfigResult
    var responses: [ResourceResult] { get set }
}

package protocol AlterConfigsRequestMessage: RequestMessage where Response: AlterConfigsResponseMessage {
    associatedtype Resource: AlteredResource
    var resources: [Resource] { get set }
    var validateOnly: Bool { get }
}

extension AlterConfigsRequest.AlterableConfig: AlteredSetting {}
extension AlterConfigsRequest.AlterConfigsResource: AlteredResource {}
extension AlterConfigsResponse.AlterConfigsResourceResponse: ConfigResult {}
extension AlterConfigsResponse: AlterConfigsResponseMessage {}
extension AlterConfigsRequest: AlterConfigsRequestMessage {}

extension IncrementalAlterConfigsRequest.AlterableConfig: AlteredSetting {}
extension IncrementalAlterConfigsRequest.AlterConfigsResource: AlteredResource {}
extension IncrementalAlterConfigsResponse.AlterConfigsResourceResponse: ConfigResult {}
extension IncrementalAlterConfigsResponse: AlterConfigsResponseMessage {}
extension IncrementalAlterConfigsRequest: AlterConfigsRequestMessage {}

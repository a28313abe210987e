// What the two requests that alter configurations have in common: all settings of a resource at once, or single ones.

package import WireProtocol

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

/// The result for one resource: what became of its new settings, or its description.
package protocol ConfigResult: ExplainedResult {
    var resourceType: Int8 { get set }
    var resourceName: String { get set }
}

extension ConfigResult {
    package init(_ type: Int8, _ name: String, _ code: ErrorCode, _ message: String?) {
        self.init()
        (resourceType, resourceName, errorCode, errorMessage) = (type, name, code, message)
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

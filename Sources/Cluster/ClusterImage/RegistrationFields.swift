// Common protocols for the endpoints and features in node registration requests and records. Each generated message has
// its own type with identical fields; these protocols convert between them.

package import KafkaProtocol

/// An endpoint of a broker or controller.
package protocol EndpointFields: WireStruct {
    var name: String { get set }
    var host: String { get set }
    var port: UInt16 { get set }
    var securityProtocol: Int16 { get set }
}

extension EndpointFields {
    package init(_ other: some EndpointFields) {
        self.init(name: other.name, host: other.host, port: other.port, securityProtocol: other.securityProtocol)
    }

    package init(name: String, host: String, port: UInt16, securityProtocol: Int16) {
        self.init()
        self.name = name
        self.host = host
        self.port = port
        self.securityProtocol = securityProtocol
    }
}

extension RegisterBrokerRecord.BrokerEndpoint: EndpointFields {}
extension RegisterControllerRecord.ControllerEndpoint: EndpointFields {}
extension BrokerRegistrationRequest.Listener: EndpointFields {}
extension ControllerRegistrationRequest.Listener: EndpointFields {}

/// The levels of a feature that a node supports.
package protocol FeatureFields: WireStruct {
    var name: String { get set }
    var minSupportedVersion: Int16 { get set }
    var maxSupportedVersion: Int16 { get set }
}

extension FeatureFields {
    package init(_ other: some FeatureFields) {
        self.init()
        name = other.name
        minSupportedVersion = other.minSupportedVersion
        maxSupportedVersion = other.maxSupportedVersion
    }

    package init(name: String, levels: ClosedRange<Int16>) {
        self.init()
        self.name = name
        minSupportedVersion = levels.lowerBound
        maxSupportedVersion = levels.upperBound
    }
}

extension RegisterBrokerRecord.BrokerFeature: FeatureFields {}
extension RegisterControllerRecord.ControllerFeature: FeatureFields {}
extension BrokerRegistrationRequest.Feature: FeatureFields {}
extension ControllerRegistrationRequest.Feature: FeatureFields {}

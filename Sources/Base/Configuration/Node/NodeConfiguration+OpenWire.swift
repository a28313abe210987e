// OpenWire listener settings.

extension NodeConfiguration {
    package static let openWireListenersKey = BrokerKeys.openWireListeners.name
    static let openWire = SchemeListeners(key: openWireListenersKey, name: "OPENWIRE", usualPort: 61616)

    /// Empty by default, and on a controller-only node.
    package var openWireListeners: [Listener] { NodeConfiguration.openWire.listeners(of: self) }
}

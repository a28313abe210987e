// Default settings for the container images. A container's loopback address is unreachable from outside, so listeners
// bind to all interfaces. These values have the lowest precedence, so a mounted configuration file can disable a
// listener.

package enum ImageDefaults {
    /// The images set this variable to `true`.
    static let variable = "MARTLET_IMAGE_DEFAULTS"

    /// Where the images look for their configuration file, in order.
    package static let configurationFiles = [
        "/mnt/shared/config/server.properties", "/etc/kafka/docker/server.properties", "/etc/martlet/server.properties",
    ]

    static let settings: KeyValuePairs<String, String> = [
        "martlet.admin.listener": "http://0.0.0.0:9644", "martlet.amqp.listeners": "AMQP://:5672",
        "martlet.management.listener": "http://:15672", "martlet.amqp.guest.remote": "true",
    ]

    package static func areApplicable(to variables: [(name: String, value: String)]) -> Bool {
        variables.contains { $0.name == variable && isTrue($0.value) }
    }

    static var values: [ConfiguredValue] {
        settings.map { ConfiguredValue(key: $0.key, value: $0.value, origin: .defaultValue, source: variable) }
    }
}

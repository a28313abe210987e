// The precedence of image defaults, a mounted configuration file, and the user's variables.

import Configuration
import Testing

@Suite struct ImageDefaultsTests {
    private static let closed = """
        martlet.amqp.listeners=
        martlet.admin.listener=
        martlet.management.listener=
        martlet.amqp.guest.remote=false
        """

    private func node(file: String, variables: [(name: String, value: String)] = []) throws -> NodeConfiguration {
        let environment = parseEnvironment([("MARTLET_IMAGE_DEFAULTS", "true")] + variables)
        return try NodeConfiguration(parseProperties(file, file: "server.properties") + environment)
    }

    @Test func `an image listens on all addresses by default`() throws {
        let node = try node(file: "")
        let listeners = node.amqpListeners + [try #require(node.adminListener), try #require(node.managementListener)]
        #expect(listeners.map(\.port) == [5672, 9644, 15672])
        #expect(listeners.allSatisfy { $0.isWildcard })
        #expect(node[BrokerKeys.amqpGuestRemote] && !node.hasExplicitDefaultUser)
    }

    @Test func `a mounted file overrides the image defaults`() throws {
        let node = try node(file: Self.closed)
        #expect(node.amqpListeners.isEmpty && node.adminListener == nil && node.managementListener == nil)
        #expect(!node[BrokerKeys.amqpGuestRemote])
        #expect(!node.warnings.contains { $0.contains("MARTLET_") })
    }

    @Test(arguments: [
        ("MARTLET_AMQP_LISTENERS", "AMQP://:5672"), ("MARTLET_ADMIN_LISTENER", "http://:9644"),
        ("MARTLET_MANAGEMENT_LISTENER", "http://:15672"), ("MARTLET_AMQP_GUEST_REMOTE", "true"),
    ])
    func `a variable that enables access disabled in the file wins with a warning`(name: String, value: String) throws {
        let node = try node(file: Self.closed, variables: [(name, value)])
        #expect(node[name.lowercased().replacing("_", with: ".")] == value)
        #expect(node.warnings.count { $0.hasPrefix(name) } == 1)
    }
}

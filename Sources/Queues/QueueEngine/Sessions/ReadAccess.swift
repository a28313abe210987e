// A snapshot of a user's read permissions, for filtering lists on any thread. Unlike `PermissionChecker`, it writes no
// audit entries, because the user has not asked for the items that it hides.

package import AmqpEncoding
import Basics

package struct ReadAccess: Sendable {
    private let exchange: ShortString
    private let isTrusted: Bool
    private let resources: Permissions?
    private let topics: Permissions?

    package init(of options: SessionOptions, through exchange: ShortString, in host: VirtualHost) {
        self.exchange = exchange
        isTrusted = options.isTrusted
        resources = host.permissions[options.user]
        topics = host.exchanges[exchange]?.kind == .topic ? host.topicPermissions[[options.user, exchange]] : nil
    }

    /// Whether the user may receive the messages with this routing key. For the default exchange, the key names a queue.
    package func allows(_ key: ShortString) -> Bool {
        resources?.allows(.read, name: exchange.isEmpty ? key : exchange) ?? isTrusted
            && topics?.allows(.read, name: key) ?? true
    }
}

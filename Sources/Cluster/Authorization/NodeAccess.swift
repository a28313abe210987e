// Node-wide authorization state: the authorizer settings, the audit log and denial statistics.

package import Acl
package import Basics
package import ClusterImage
package import Configuration
package import Environment
import Synchronization

/// Thread-safe.
package final class NodeAccess: Sendable {
    /// The operation and resource type by which denials are counted.
    package struct DenialKey: Hashable, Sendable {
        package var operation: AclOperation
        package var type: ResourceType
    }

    package let policy: AuthorizerSettings
    private let autoCreatesTopics: Bool
    private let audit: AuditLog?
    private let clock: any Clock
    private let denialCounters = Mutex([DenialKey: Int]())
    private let recentRejections = Mutex(RecentDenials())

    /// Returns nil if no authorizer is configured.
    package init?(_ node: NodeConfiguration, audit: AuditLog?, clock: any Clock) {
        guard node.hasAuthorizer else { return nil }
        policy = AuthorizerSettings(
            superUsers: Set(node.superUsers), allowsIfNoAclFound: node[BrokerKeys.allowEveryoneIfNoAclFound])
        autoCreatesTopics = node[BrokerKeys.autoCreateTopicsEnable]
        self.audit = audit
        self.clock = clock
    }

    /// Creates the authorization context for one client, using the ACLs in `image`.
    package func client(_ principal: Principal, host: String, image: ClusterImage) -> ClientAccess {
        ClientAccess(principal, host: host, policy: policy, image: image, autoCreatesTopics: autoCreatesTopics) {
            [self] in
            record($0)
        }
    }

    /// Denial counts since startup.
    package var denialCounts: [DenialKey: Int] { denialCounters.withLock(\.self) }

    /// Recent denials, newest last.
    package var rejections: [RecentDenials.Denial] { recentRejections.withLock(\.all) }

    private func record(_ event: AccessEvent) {
        if !event.decision.isAllowed {
            let key = DenialKey(operation: event.operation, type: event.resource.type)
            denialCounters.withLock { $0[key, default: 0] += 1 }
            let time = clock.wallClock
            recentRejections.withLock { $0.add(event, at: time) }
        }
        audit?.record(event)
    }
}

// The settings of a node's authorizer, and the log of what it decides.

package import Access
package import Basics
package import ClusterImage
package import Configuration
package import Environment
import Synchronization

/// Any thread may call.
package final class NodeAccess: Sendable {
    /// What clients lacked a right for.
    package struct MissingRight: Hashable, Sendable {
        package var operation: AccessOperation
        package var type: ResourceType
    }

    package let policy: AccessPolicy
    private let createsTopics: Bool
    private let audit: AuditLog?
    private let clock: any Clock
    private let missingRightCounts = Mutex([MissingRight: Int]())
    private let recentRejections = Mutex(Rejections())

    /// Nil for a node without an authorizer.
    package init?(_ node: NodeConfiguration, _ audit: AuditLog?, clock: any Clock) {
        guard node.hasAuthorizer else { return nil }
        policy = AccessPolicy(
            superUsers: Set(node.superUsers), allowsWithoutRules: node.bool("allow.everyone.if.no.acl.found"))
        createsTopics = node.bool("auto.create.topics.enable")
        self.audit = audit
        self.clock = clock
    }

    /// What a client may do, by the rules of `image`.
    package func client(_ principal: Principal, host: String, _ image: ClusterImage) -> ClientAccess {
        ClientAccess(principal, host: host, policy, image, createsTopics: createsTopics) { [self] in record($0) }
    }

    /// How often clients lacked a right since the start.
    package var missingRights: [MissingRight: Int] { missingRightCounts.withLock(\.self) }

    /// What clients were refused lately, newest last.
    package var rejections: [Rejections.Rejection] { recentRejections.withLock(\.all) }

    private func record(_ event: AccessEvent) {
        if !event.verdict.isAllowed {
            let right = MissingRight(operation: event.operation, type: event.resource.type)
            missingRightCounts.withLock { $0[right, default: 0] += 1 }
            let time = clock.wallClock
            recentRejections.withLock { $0.add(event, at: time) }
        }
        audit?.record(event)
    }
}

// The input of every decision about a group: the time, the cluster, the settings, and the client.

package import Acl
package import Basics
package import ClusterImage
package import CoordinatorKit

/// The metadata image and the settings, which all decisions share until they change.
package final class SharedGroupContext: Sendable {
    package let image: ClusterImage
    package let settings: GroupSettings

    package init(image: ClusterImage, settings: GroupSettings) {
        self.image = image
        self.settings = settings
    }
}

/// The time, the metadata image and the settings for one decision.
package struct GroupContext: Sendable {
    package let moment: Moment
    private let shared: SharedGroupContext

    package init(_ shared: SharedGroupContext, moment: Moment) {
        self.moment = moment
        self.shared = shared
    }

    package var image: ClusterImage { shared.image }
    package var settings: GroupSettings { shared.settings }

    /// Returns this context with the group's configuration overrides applied.
    func forGroup(_ groupId: String) -> GroupContext {
        guard !image.configuration(.group, name: groupId).isEmpty else { return self }
        let settings = settings.forGroup(groupId, in: image)
        return GroupContext(SharedGroupContext(image: image, settings: settings), moment: moment)
    }
}

/// The client that sends a request.
package struct GroupClient: Hashable, Sendable {
    package var id: String
    /// The client address in Kafka's format: "/127.0.0.1".
    package var host: String
    /// The request's API version.
    package var version: Int16
    /// A random ID for a new member.
    package var newMemberId: Uuid
    /// The client identity whose permissions limit the topics that a regex subscription matches; nil without an
    /// authorizer.
    package var subject: AccessSubject?

    package init(id: String, host: String, version: Int16, newMemberId: Uuid, subject: AccessSubject? = nil) {
        self.id = id
        self.host = host
        self.version = version
        self.newMemberId = newMemberId
        self.subject = subject
    }
}

extension Moment {
    /// Whether the assignment interval has passed since the last target assignment. Always true if `timestamp` is 0.
    func mayAssign(after timestamp: Int64, interval: Duration) -> Bool {
        // If the clock moved backward, do not make members wait for it to catch up.
        let (elapsed, didOverflow) = wallClock.milliseconds.subtractingReportingOverflow(timestamp)
        return timestamp == 0 || didOverflow || elapsed < 0 || elapsed >= interval.wholeMilliseconds
    }
}

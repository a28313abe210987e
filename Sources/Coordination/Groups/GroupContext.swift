// The inputs that the group coordinator passes to a group with each request or timeout: the clocks, the cluster
// metadata, the settings and the client. Groups never read these themselves, which keeps them deterministic.

package import Acl
package import Basics
package import ClusterImage
package import CoordinatorKit

/// The metadata image and settings behind a `GroupContext`, for groups of all types. The coordinator reuses one
/// instance until either changes, so that creating a context is cheap.
package final class GroupContextStorage: Sendable {
    package let image: ClusterImage
    package let settings: GroupSettings

    package init(image: ClusterImage, settings: GroupSettings) {
        self.image = image
        self.settings = settings
    }
}

/// The monotonic and wall-clock time (`moment`), the metadata image and the settings for one request or timeout.
package struct GroupContext: Sendable {
    package let moment: Moment
    private let storage: GroupContextStorage

    package init(_ storage: GroupContextStorage, moment: Moment) {
        self.moment = moment
        self.storage = storage
    }

    package var image: ClusterImage { storage.image }
    package var settings: GroupSettings { storage.settings }

    /// Returns this context with the group's configuration overrides applied.
    func forGroup(_ groupId: String) -> GroupContext {
        guard !image.configuration(.group, name: groupId).isEmpty else { return self }
        let settings = settings.forGroup(groupId, in: image)
        return GroupContext(GroupContextStorage(image: image, settings: settings), moment: moment)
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
    /// Whether `interval` has passed since the last target assignment at `timestamp` (wall-clock milliseconds). Always
    /// true if `timestamp` is 0 or in the future.
    func mayAssign(after timestamp: Int64, interval: Duration) -> Bool {
        // If the clock moved backward, do not make members wait for it to catch up.
        let (elapsed, didOverflow) = wallClock.milliseconds.subtractingReportingOverflow(timestamp)
        return timestamp == 0 || didOverflow || elapsed < 0 || elapsed >= interval.wholeMilliseconds
    }
}

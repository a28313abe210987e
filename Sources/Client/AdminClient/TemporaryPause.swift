// Pauses a group during an offset reset. The pause has an expiry, so the group resumes even if this process is killed.
// `GroupFence` waits for the pause to take effect.

package import Basics
package import ClientCore

package struct TemporaryPause: Sendable {
    package let group: String
    package let expiry: Timestamp
    /// The group's pause setting before this pause: an end time in epoch milliseconds, or -1 for no end.
    package let previous: String?

    package init(of group: String, lasting duration: Duration, from now: Timestamp, previous: String? = nil) {
        self.group = group
        expiry = Timestamp(milliseconds: now.milliseconds + duration.wholeMilliseconds)
        self.previous = previous
    }

    package func begin(_ client: some BlockingClient) throws(ClientError) {
        // A longer pause stays in place, because this process may be killed before it can restore it.
        if let end = previous.flatMap({ Int64($0) }), end < 0 || end >= expiry.milliseconds { return }
        try client.perform { $0.setPause(of: group, end: "\(expiry.milliseconds)", completion: $1) }
    }

    /// Restores the previous setting.
    package func end(_ client: some BlockingClient) throws(ClientError) {
        try client.perform { $0.setPause(of: group, end: previous, completion: $1) }
    }
}

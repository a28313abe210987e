// Names the consumer group whose committed offsets record how far a dead-letter topic has been redriven. The group has
// no members.

package enum RedriveGroup {
    private static let suffix = ".redrive"

    /// Returns the redrive group ID for a dead-letter topic.
    package static func name(of topic: String) -> String { topic + suffix }

    /// Returns the dead-letter topic for a redrive group ID, or nil for any other group ID.
    package static func topic(of group: String) -> String? {
        group.hasSuffix(suffix) && group.utf8.count > suffix.utf8.count ? String(group.dropLast(suffix.count)) : nil
    }
}

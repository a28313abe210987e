// The group whose committed offsets mark the dead letters of a topic that were brought back. It has no members.

package enum RedriveGroup {
    private static let ending = ".redrive"

    /// The id of the group for a dead-letter topic.
    package static func name(of topic: String) -> String { topic + ending }

    /// The topic whose dead letters a group of this id would mark; nil if the id has another form.
    package static func topic(of group: String) -> String? {
        group.hasSuffix(ending) && group.utf8.count > ending.utf8.count ? String(group.dropLast(ending.count)) : nil
    }
}

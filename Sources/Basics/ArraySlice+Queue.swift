// A slice of an array as a queue.

extension ArraySlice {
    /// A slice keeps what was taken from its front. This frees that when it is more than the rest.
    package mutating func forgetRemoved() { if startIndex > count { self = ArraySlice(map { $0 }) } }
}

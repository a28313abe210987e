// The error of a `ShareStateClient` call: the share coordinator rejected it or stayed unavailable until the retry
// deadline, or too many calls were queued. A call that timed out may still have taken effect.

package import KafkaProtocol

package struct ShareStateError: Error, Hashable, Sendable, CustomStringConvertible {
    /// FENCED_LEADER_EPOCH means that a newer partition leader has read the state, and FENCED_STATE_EPOCH that the
    /// state has been reinitialized with a higher epoch. In both cases, the caller's state is outdated.
    package var code: ErrorCode

    package init(_ code: ErrorCode) { self.code = code }

    package var description: String { code.description }
}

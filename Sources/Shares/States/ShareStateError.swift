// Why the coordinator of a share partition's state refused a call, or could not be asked.

package import WireProtocol

package struct ShareStateError: Error, Hashable, Sendable, CustomStringConvertible {
    /// `fencedLeaderEpoch` and `fencedStateEpoch` say that the caller's window is outdated.
    package var code: ErrorCode

    package init(_ code: ErrorCode) { self.code = code }

    package var description: String { code.description }
}

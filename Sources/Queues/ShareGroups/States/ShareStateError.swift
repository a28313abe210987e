// A share coordinator rejected a call or was unreachable.

package import KafkaProtocol

package struct ShareStateError: Error, Hashable, Sendable, CustomStringConvertible {
    /// A fencing error means that the caller's state is outdated.
    package var code: ErrorCode

    package init(_ code: ErrorCode) { self.code = code }

    package var description: String { code.description }
}

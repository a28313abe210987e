// Why a node did not start, or cannot continue to run.

package import Environment
package import Log

package enum StartFailure: Error, Sendable, CustomStringConvertible {
    case storage(StorageError)
    case network(String, NetworkError)
    case refused(String)
    case metadata(String)
    /// `stop` was called during the start.
    case stopped
    /// A log directory has failed without which the node cannot run.
    case directoryFailed(String, StorageError)

    package static func metadata(_ failure: MetadataFailure) -> StartFailure { .metadata("\(failure)") }

    package var description: String {
        switch self {
        case .storage(.file(let error)) where error.kind == .locked:
            "another process uses the log directory: \(error.path) is locked"
        case .storage(let error): "\(error)"
        case .network(let what, let error): "cannot listen on \(what): \(error)"
        case .refused(let reason): reason
        case .metadata(let reason): "the metadata log failed: \(reason)"
        case .stopped: "stopped before it could serve clients"
        case .directoryFailed(let path, let reason):
            "the log directory \(path) has failed, and the node cannot run without it: \(reason)"
        }
    }
}

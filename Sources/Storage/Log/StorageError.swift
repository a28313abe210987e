// The errors of the log.

package import Environment

/// A failed operation of the log.
package enum StorageError: Error, Hashable, Sendable, CustomStringConvertible {
    /// An operation of the file system failed.
    case file(FileError)
    /// The bytes at `position` of a file are damaged. A torn end is not an error: see `LogRecovery`.
    case corrupt(path: String, position: Int, reason: String)
    /// The content of a file is not in the expected format.
    case malformed(path: String, reason: String)
    /// The log is closed, deleted or moved.
    case closed
    /// The records are only in the bucket, and not on this machine yet.
    case inBucket

    package var description: String {
        switch self {
        case .file(let error): error.description
        case .corrupt(let path, let position, let reason): "\(path) is corrupt at byte \(position): \(reason)"
        case .malformed(let path, let reason): "\(path): \(reason)"
        case .closed: "the log is closed"
        case .inBucket: "the records have not come from the bucket yet"
        }
    }
}

extension StorageError {
    /// The error of a failed operation of the file system. It is `.closed` if the path does not belong to the log any
    /// more.
    package init(_ error: FileError) { self = error.kind == .closed ? .closed : .file(error) }

    /// Whether the same operation may succeed later.
    package var isTransient: Bool {
        guard case .file(let error) = self else { return false }
        return error.kind != .notSynced && error.kind != .offline
    }

    /// Whether the disk is full, or too many files are open.
    package var isOutOfResources: Bool {
        guard case .file(let error) = self else { return false }
        return error.kind == .noSpace || error.kind == .tooManyOpenFiles
    }
}

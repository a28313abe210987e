// The exit codes of commands, and messages on standard error.

import Basics
package import ClientCore
package import Environment
import KafkaConnection
import KafkaProtocol
import Reactor

/// The failure of a command.
package struct Failure: Error, CustomStringConvertible {
    /// The exit codes of all commands.
    package enum Code: Int32 {
        case failure = 1
        case usage = 2
        case notFound = 3
        case unauthorized = 4
        case unreachable = 5
        case underReplicated = 10
        case offline = 11
        case noQuorum = 12
    }

    package var description: String
    package var code = Code.failure
    /// The underlying client error, from which `ErrorAdvice` derives a suggested fix.
    package var cause: ClientError?
    /// The fallback suggestion if `ErrorAdvice` has none.
    package var remedy: String?

    package init(_ description: String, code: Code = .failure) {
        self.description = description
        self.code = code
    }

    package init(_ error: ClientError) {
        guard error != .channel(.unsupported(.metadata)) else {
            self.init(
                "this is the port of a controller, which does not support the request; -b needs the port of a broker. "
                    + "Controllers support martlet cluster quorum", code: .usage)
            return
        }
        self.init("\(error)", code: Failure.code(of: error))
        cause = error
    }

    package static func code(of error: ClientError) -> Code {
        switch error {
        case .timedOut(_, let last): last?.isAuthenticationFailure ?? false ? .unauthorized : .unreachable
        case .channel(let error):
            error.isAuthenticationFailure ? .unauthorized : error.isRetriable ? .unreachable : .failure
        case .refused(let code, _): Failure.code(of: code)
        case .invalid, .bufferFull, .closed: .failure
        }
    }

    private static func code(of error: ErrorCode) -> Code {
        switch error {
        case .unknownTopicOrPartition, .unknownTopicId, .groupIdNotFound, .resourceNotFound: .notFound
        case .topicAuthorizationFailed, .groupAuthorizationFailed, .clusterAuthorizationFailed,
            .transactionalIdAuthorizationFailed, .delegationTokenAuthorizationFailed, .saslAuthenticationFailed:
            .unauthorized
        case .requestTimedOut: .unreachable
        default: .failure
        }
    }

    /// Returns the exit code of any error.
    package static func exitCode(of error: any Error) -> Int32 {
        switch error {
        case is UsageError: Code.usage.rawValue
        case let failure as Failure: failure.code.rawValue
        case let error as ClientError: code(of: error).rawValue
        case let error as FileError where error.kind == .notFound: Code.notFound.rawValue
        default: Code.failure.rawValue
        }
    }
}

extension Failure {
    /// The topic does not exist, and brokers do not create it.
    package static func noTopic(_ name: String) -> Failure {
        var failure = Failure("topic '\(name.printable)' does not exist", code: .notFound)
        failure.cause = .refused(.unknownTopicOrPartition, "")
        failure.remedy = "create it with `martlet topic create \(name.shellWord)`"
        return failure
    }

    /// Runs `body`, rethrowing a `ClientError` as a `Failure`.
    package static func wrapping<Value>(_ body: () throws -> Value) throws -> Value {
        do {
            return try body()
        } catch let error as ClientError {
            throw Failure(error)
        }
    }

    package static func reading<Value>(_ path: String, read: () throws(FileError) -> Value) throws(Failure) -> Value {
        do throws(FileError) {
            return try read()
        } catch {
            throw reading(path, error: error)
        }
    }

    /// Returns a readable error for a file that cannot be read.
    package static func reading(_ path: String, error: FileError) -> Failure {
        let name = path.printable
        // EISDIR
        if error.errno == 21 { return Failure("\(name) is a directory, not a file") }
        switch error.kind {
        case .notFound: return Failure("file \(name) does not exist", code: .notFound)
        case .notPermitted: return Failure("\(name) cannot be read: permission denied")
        default: return Failure("\(error)")
        }
    }
}

/// Messages on standard error. Control characters in them appear as escapes, since names may come from other users.
package enum Diagnostics {
    package static func print(_ text: String) {
        let lines = text.split(separator: "\n", omittingEmptySubsequences: false).map(\.printable)
        Process.write(lines.joined(separator: "\n") + "\n", toError: true)
    }
}

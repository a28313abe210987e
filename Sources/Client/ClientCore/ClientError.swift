// Error types for client operations.

import Environment
package import KafkaConnection
package import KafkaProtocol

/// The completion handler of a client operation.
package typealias ResultHandler<Value> = (Result<Value, ClientError>) -> Void

/// Why one attempt of an operation failed.
package enum AttemptError: Error, Hashable, Sendable, CustomStringConvertible {
    case channel(ChannelError)
    /// A human-readable reason, such as an error code's message.
    case other(String)

    package var description: String {
        switch self {
        case .channel(let error): "\(error)"
        case .other(let reason): reason
        }
    }

    /// Whether a broker accepted the connection but did not respond.
    package var isResponseTimeout: Bool {
        if case .channel(.timedOut) = self { true } else { false }
    }

    /// Whether a broker rejected the username or password.
    package var isAuthenticationFailure: Bool {
        if case .channel(let error) = self { error.isAuthenticationFailure } else { false }
    }
}

/// Why a client operation failed.
package enum ClientError: Error, Hashable, Sendable, CustomStringConvertible {
    /// The deadline has passed. `last` is the last attempt's error, if any. The string names the operation, or is empty
    /// if `last` is descriptive enough.
    case timedOut(String, last: AttemptError?)
    /// The connection failed, and a retry cannot help.
    case channel(ChannelError)
    /// A broker returned an error code. The string is a human-readable message.
    case refused(ErrorCode, String)
    /// The request is invalid, for example because the topic does not have the partition.
    case invalid(String)
    /// Too many records or commits are pending. `Producer.whenCapacityAvailable` reports when the producer has capacity
    /// again.
    case bufferFull
    /// The client was closed.
    case closed

    package var description: String {
        switch self {
        case .timedOut("", let last?): "\(last)"
        case .timedOut(let subject, let last): (last.map { "\($0); " } ?? "") + "\(subject) timed out"
        case .channel(let error): "\(error)"
        case .refused(let code, let text): text.isEmpty ? "\(code): \(code.message)" : "\(text) (\(code))"
        case .invalid(let reason): reason
        case .bufferFull: "too many records or commits are pending; retry after some have completed"
        case .closed: "the client is closed"
        }
    }

    /// The underlying connection error, if any.
    package var connectionError: ChannelError? {
        switch self {
        case .channel(let error), .timedOut(_, .channel(let error)?): error
        default: nil
        }
    }

    /// Whether the broker does not support the request.
    package var isUnsupported: Bool {
        switch self {
        case .channel(.unsupported), .refused(.unsupportedVersion, _): true
        default: false
        }
    }

    /// The error for a request that received no response before its deadline.
    static func timedOut(_ key: ApiKey, last: AttemptError?) -> ClientError {
        .timedOut(last == nil ? "\(key)" : "", last: last)
    }

    /// Creates an error with the broker's message, falling back to the error code's default message.
    package static func refused(_ code: ErrorCode, subject: String, message: String?) -> ClientError {
        .refused(code, "\(subject): \(message.flatMap { $0.isEmpty ? nil : $0 } ?? code.message)")
    }
}

extension ErrorCode {
    /// Throws if the code is an error. `subject` names the requested resource, and `message` is the broker's error
    /// message.
    package func check(_ subject: String, message: String? = nil) throws(ClientError) {
        if isError { throw .refused(self, subject: subject, message: message) }
    }
}

// An error that closes an AMQP channel or connection. Clients and operators match on the error text, so it follows
// RabbitMQ's wording wherever RabbitMQ has the same error.

import QueueEngine

package struct AmqpError: Error, Hashable, Sendable {
    package enum Code: UInt16, Sendable {
        case connectionForced = 320
        case accessRefused = 403
        case notFound = 404
        case resourceLocked = 405
        case preconditionFailed = 406
        case frameError = 501
        case commandInvalid = 503
        case channelError = 504
        case unexpectedFrame = 505
        case resourceError = 506
        case notAllowed = 530
        case notImplemented = 540

        fileprivate var name: String {
            switch self {
            case .connectionForced: "CONNECTION_FORCED"
            case .accessRefused: "ACCESS_REFUSED"
            case .notFound: "NOT_FOUND"
            case .resourceLocked: "RESOURCE_LOCKED"
            case .preconditionFailed: "PRECONDITION_FAILED"
            case .frameError: "FRAME_ERROR"
            case .commandInvalid: "COMMAND_INVALID"
            case .channelError: "CHANNEL_ERROR"
            case .unexpectedFrame: "UNEXPECTED_FRAME"
            case .resourceError: "RESOURCE_ERROR"
            case .notAllowed: "NOT_ALLOWED"
            case .notImplemented: "NOT_IMPLEMENTED"
            }
        }
    }

    package let code: Code
    let explanation: String
    /// The method that caused the error, if any.
    var method = MethodId.unspecified

    init(_ code: Code, explanation: String) {
        self.code = code
        self.explanation = explanation
    }

    /// Translates an error of the queue engine.
    init(_ error: QueueError) {
        let code: Code =
            switch error.kind {
            case .accessDenied, .exclusiveUse: .accessRefused
            case .notFound: .notFound
            case .locked: .resourceLocked
            case .inUse, .commitFailed, .preconditionFailed: .preconditionFailed
            case .closedByBroker: .connectionForced
            case .malformed: .frameError
            case .invalidCommand: .commandInvalid
            case .invalidChannel: .channelError
            case .resourceLimit: .resourceError
            case .notAllowed: .notAllowed
            case .unsupported: .notImplemented
            }
        self.init(code, explanation: error.explanation)
        if let ticket = error.ticket { method = MethodId(ticket) }
    }

    package var text: String { "\(code.name) - \(explanation)" }

    /// Returns a copy that names `method` as the cause.
    func at(_ method: MethodId) -> AmqpError {
        var error = self
        error.method = method
        return error
    }
}

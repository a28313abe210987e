// Why a channel or a connection is closed. Clients and people match on the texts, so they are RabbitMQ's wherever it
// has the same error.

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
    /// The method at fault; zeros if there is none.
    var method = MethodId.unspecified

    init(_ code: Code, explanation: String) {
        self.code = code
        self.explanation = explanation
    }

    package var text: String { "\(code.name) - \(explanation)" }
    /// Whether it ends the whole connection, and not one channel.
    var isHard: Bool { !(403...406).contains(code.rawValue) }

    func at(_ method: MethodId) -> AmqpError {
        var error = self
        error.method = method
        return error
    }
}

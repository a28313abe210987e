// Responses that have one error for the whole request.

/// A response with one error for the whole request.
package protocol ResponseWithErrorCode: ResponseMessage {
    var errorCode: ErrorCode { get set }
    /// The error in words; always nil where the response has no field for it.
    var errorMessage: String? { get set }
}

extension ResponseWithErrorCode {
    package init(errorCode: ErrorCode) {
        self.init()
        self.errorCode = errorCode
        if errorCode.isError { errorMessage = errorCode.message }
    }

    package var errorMessage: String? {
        get { nil }
        set {}
    }
}

// A common interface for responses that have a top-level error code.

package protocol ResponseWithErrorCode: ResponseMessage {
    var errorCode: ErrorCode { get set }
    /// Always nil if the response has no error message field.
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

// What becomes of a request for which the client lacks a right: the handler gets the rest, and its response is completed.

import Authorization
import Metadata
import WireProtocol

/// Completes the response to the allowed part of a request.
final class ResponseCompletion<Response: ResponseMessage> {
    let complete: (inout Response) -> Void

    init(_ complete: @escaping (inout Response) -> Void) { self.complete = complete }
}

extension Call {
    /// Hands `request` to `handler`, as far as the client may ask for it.
    func restrict<Request: GuardedRequest>(
        _ request: Request, to access: ClientAccess, _ handler: (Request, Call) -> Void
    ) {
        var request = request
        let isForControllers = context.origin.isForControllers
        switch request.restrict(to: access, RequestForm(version: version, isForControllers: isForControllers)) {
        case .none: handler(request, self)
        case .refused(let response): answer(response)
        case .partly(let complete):
            responseCompletion = ResponseCompletion(complete)
            handler(request, self)
        case .partlyWithoutResponse:
            closesWithoutResponse = true
            handler(request, self)
        }
    }
}

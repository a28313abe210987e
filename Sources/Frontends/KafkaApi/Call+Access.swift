// Request authorization. If only part of a request is authorized, the handler receives that part, and errors for the
// rest are merged into its response.

import Authorization
import KafkaProtocol
import MetadataService

/// Applies authorization to a response just before `Call` encodes it, for example by adding errors for the unauthorized
/// parts of the request.
final class ResponseFilter<Response: ResponseMessage> {
    let complete: (inout Response) -> Void

    init(_ complete: @escaping (inout Response) -> Void) { self.complete = complete }
}

extension Call {
    /// Passes the authorized part of `request` to `handler`. The result `.none` means no restriction, and `.denied`
    /// responds without running the handler. `.filteredWithoutResponse` is a Produce with acks=0: its authorized part
    /// is handled, and the connection then closes to signal the error.
    func restrict<Request: AuthorizableRequest>(
        _ request: Request, to access: ClientAccess, handler: (Request, Call) -> Void
    ) {
        var request = request
        let isForControllers = context.origin.isControllerListener
        switch request.restrict(
            to: access, form: AuthorizationContext(version: version, isForControllers: isForControllers))
        {
        case .none: handler(request, self)
        case .denied(let response): respond(response)
        case .filtered(let complete):
            responseFilter = ResponseFilter(complete)
            handler(request, self)
        case .filteredWithoutResponse:
            closesWithoutResponse = true
            handler(request, self)
        }
    }
}

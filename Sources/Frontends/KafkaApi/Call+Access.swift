// Request authorization. If only part of a request is authorized, the handler receives that part, and errors for the
// rest are merged into its response.

import Authorization
import KafkaProtocol
import MetadataService

/// Adds the errors for the unauthorized parts of a request to its response.
final class ResponseCompletion<Response: ResponseMessage> {
    let complete: (inout Response) -> Void

    init(_ complete: @escaping (inout Response) -> Void) { self.complete = complete }
}

extension Call {
    /// Passes the authorized part of `request` to `handler`.
    func restrict<Request: AuthorizableRequest>(
        _ request: Request, to access: ClientAccess, handler: (Request, Call) -> Void
    ) {
        var request = request
        let isForControllers = context.origin.isForControllers
        switch request.restrict(
            to: access, form: AuthorizationContext(version: version, isForControllers: isForControllers))
        {
        case .none: handler(request, self)
        case .denied(let response): respond(response)
        case .filtered(let complete):
            responseCompletion = ResponseCompletion(complete)
            handler(request, self)
        case .filteredWithoutResponse:
            closesWithoutResponse = true
            handler(request, self)
        }
    }
}

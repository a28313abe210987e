// The protocol for requests that the active controller handles, their authorization, and the errors reported when no
// controller responds.

import Acl
package import Authorization
package import Basics
package import ClusterImage
package import KafkaProtocol
package import Log

/// The originator of a controller request.
package struct Requester: Sendable {
    package var principal: Principal
    /// The client of a forwarded request. Nil for requests sent directly to a controller listener, which are exempt
    /// from quotas.
    var client: RequestingClient?

    package init(principal: Principal, client: RequestingClient? = nil) {
        self.principal = principal
        self.client = client
    }
}

/// A request for the active controller.
package protocol ControllerRequest: ClusterRequest {
    typealias Completion = (Result<Response, MetadataFailure>) -> Void

    /// Handles the request. Called on the controller's loop, and only while the controller is active. `completion` runs
    /// once the records are committed. Only delegation token requests and quota-limited requests use `requester`.
    func handle(on driver: MetadataDriver, by requester: Requester, completion: @escaping Completion)
    /// Returns the error response, including the current leader if the response type has a field for it.
    func errorResponse(_ code: ErrorCode, by driver: MetadataDriver?) -> Response
    /// Returns the error codes that `errorResponse` sets.
    static func errorCodes(in response: Response) -> [ErrorCode]
    /// Returns the response to use when the active controller runs an older release that does not support the request.
    /// `reason` becomes the error message, if the response has one.
    func unsupportedResponse(_ reason: String) -> Response
    /// The client's timeout as stated in the request, if any.
    var clientTimeout: Duration? { get }
    /// Returns the form to retry with after an attempt that may have executed; nil to resend unchanged. `image` is the
    /// metadata at the first attempt.
    func retryForm(_ image: ClusterImage, version: Int16) -> RetryForm<Self>?
}

extension ControllerRequest {
    package func errorResponse(_ code: ErrorCode, by driver: MetadataDriver?) -> Response { errorResponse(code) }

    package func unsupportedResponse(_ reason: String) -> Response { errorResponse(.unsupportedVersion) }
    package var clientTimeout: Duration? { nil }
    package func retryForm(_ image: ClusterImage, version: Int16) -> RetryForm<Self>? { nil }

    /// Whether the responder is not the active controller, so the request must be retried elsewhere.
    static func isFromInactiveController(_ response: Response) -> Bool {
        errorCodes(in: response).contains(.notController)
    }
}

extension ControllerRequest where Response: ResponseWithErrorCode {
    package static func errorCodes(in response: Response) -> [ErrorCode] { [response.errorCode] }
}

extension ControllerRequest where Self: AlterConfigsRequestMessage {
    package func errorResponse(_ code: ErrorCode) -> Response {
        Response {
            $0.responses = resources.map {
                .init($0.resourceType, name: $0.resourceName, code: code, message: code.message)
            }
        }
    }

    package static func errorCodes(in response: Response) -> [ErrorCode] { response.responses.map(\.errorCode) }
}

extension ControllerRequest {
    /// Handles the parts of the request that `client` is authorized for. Inter-node requests have no client.
    func handle(on driver: MetadataDriver, for client: RequestingClient?, completion: @escaping Completion) {
        let requester = Requester(principal: client?.principal ?? .anonymous, client: client)
        guard let client, let access = client.access(driver, api: Self.apiKey) else {
            return handle(on: driver, by: requester, completion: completion)
        }
        var request = self
        switch request.restrict(
            to: access, form: AuthorizationContext(version: client.version, isForControllers: false))
        {
        case .none, .filteredWithoutResponse: request.handle(on: driver, by: requester, completion: completion)
        case .denied(let response): completion(.success(response))
        case .filtered(let complete):
            request.handle(on: driver, by: requester) { result in
                completion(
                    result.map { response in
                        var response = response
                        complete(&response)
                        return response
                    })
            }
        }
    }
}

extension Array where Element: ResultWithErrorMessage {
    /// Returns the results with `reason` as their error message.
    func explained(by reason: String) -> [Element] {
        map { element in
            var element = element
            element.errorMessage = reason
            return element
        }
    }
}

/// The reason a request got no response from an active controller.
package enum ControllerClientError: Error, Sendable {
    case timedOut
    /// This node is shutting down.
    case stopped
    /// The controller does not support the request.
    case unsupported
    /// The controller rejected the request, or sent an invalid response.
    case failed
    /// This node is the active controller, but cannot append to its metadata log.
    case storage(StorageError)

    package var code: ErrorCode {
        switch self {
        case .timedOut: .requestTimedOut
        case .stopped: .notController
        case .unsupported: .unsupportedVersion
        case .failed: .unknownServerError
        case .storage: .kafkaStorageError
        }
    }
}

extension MetadataFailure {
    package var code: ErrorCode {
        switch self {
        case .storage: .kafkaStorageError
        case .stopped, .notController: .notController
        case .timedOut: .requestTimedOut
        }
    }
}

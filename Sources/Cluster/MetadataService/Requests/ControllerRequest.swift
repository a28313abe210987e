// The requests that the active controller handles, and their errors when there is none.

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

    /// Handles the request. Inside the controller's loop, and only while it is active. `completion` runs when the
    /// records are committed. Only requests for tokens, and those that a quota limits, depend on who asks.
    func handle(on driver: MetadataDriver, by requester: Requester, completion: @escaping Completion)
    /// Returns `errorResponse`; requests that name the active controller add it.
    func errorResponse(_ code: ErrorCode, by driver: MetadataDriver?) -> Response
    /// Returns the error codes that `errorResponse` sets.
    static func errorCodes(in response: Response) -> [ErrorCode]
    /// Returns the response if the active controller has an older release, which does not know the request. `reason` is
    /// for responses that have a message.
    func unsupportedResponse(_ reason: String) -> Response
    /// How long the client waits for the response, as the request says; nil if it does not say it.
    var clientTimeout: Duration? { get }
    /// Returns the form to retry with after an attempt that may have executed; nil to resend unchanged. `image` is the
    /// metadata at the first attempt.
    func repeated(_ image: ClusterImage, version: Int16) -> RepeatedRequest<Self>?
}

extension ControllerRequest {
    package func errorResponse(_ code: ErrorCode, by driver: MetadataDriver?) -> Response { errorResponse(code) }

    package func unsupportedResponse(_ reason: String) -> Response { errorResponse(.unsupportedVersion) }
    package var clientTimeout: Duration? { nil }
    package func repeated(_ image: ClusterImage, version: Int16) -> RepeatedRequest<Self>? { nil }

    /// Whether the response is from a node that does not have the active controller, so that the request must go to
    /// another one.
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
        switch request.restrict(to: access, form: RequestForm(version: client.version, isForControllers: false)) {
        case .none, .partlyWithoutResponse: request.handle(on: driver, by: requester, completion: completion)
        case .refused(let response): completion(.success(response))
        case .partly(let complete):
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
    /// Sets the message of all elements.
    func explained(by reason: String) -> [Element] {
        map { element in
            var element = element
            element.errorMessage = reason
            return element
        }
    }
}

/// Why a request got no response of an active controller.
package enum ControllerClientError: Error, Sendable {
    case timedOut
    /// The node stops.
    case stopped
    /// The controller does not know the request.
    case unsupported
    /// The controller rejected the request, or sent an invalid response.
    case failed
    /// This node has the active controller, but its metadata log takes no records.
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

// Requests for delegation tokens (KIP-48). The controller finds a token by its secret, and adds the secret to a new
// one.

import Authorization
package import Basics
import Bytes
import ClusterImage
import Configuration
import Controller
import Environment
package import KafkaProtocol
import Security

extension CreateDelegationTokenResponse: ResponseWithErrorCode {}
extension RenewDelegationTokenResponse: ResponseWithErrorCode {}
extension ExpireDelegationTokenResponse: ResponseWithErrorCode {}

extension MetadataDriver {
    private var tokenKey: DelegationTokenKey? { DelegationTokenKey(node[BrokerKeys.delegationTokenSecretKey]) }

    fileprivate func createToken(
        _ request: CreateDelegationTokenRequest, by requester: Principal,
        completion: @escaping (Result<CreateDelegationTokenResponse, MetadataFailure>) -> Void
    ) {
        guard let tokenKey else {
            return completion(.success(CreateDelegationTokenResponse(errorCode: .delegationTokenAuthDisabled)))
        }
        let now = environment.clock.wallClock
        askController({ $0.createToken(request, by: requester, at: now) }) { result in
            completion(
                result.map { response in
                    guard !response.errorCode.isError else { return response }
                    var response = response
                    if let secret = try? tokenKey.secret(of: response.tokenId) {
                        response.hmac = ByteSlice(secret)
                    } else {
                        response.errorCode = .unknownServerError
                    }
                    return response
                })
        }
    }

    fileprivate func changeToken(
        _ secret: ByteSlice, period: Int64, isExpiry: Bool, by requester: Principal,
        completion: @escaping (Result<TokenExpiry, MetadataFailure>) -> Void
    ) {
        guard let tokenKey else { return completion(.success(TokenExpiry(errorCode: .delegationTokenAuthDisabled))) }
        let now = environment.clock.wallClock
        let id = controller.image.delegationTokens.first { tokenKey.isSecret(secret.array, of: $0.tokenId) }?.tokenId
        askController(
            { $0.changeToken(id, period: period, isExpiry: isExpiry, by: requester, at: now) }, completion: completion)
    }

    /// Starts periodic removal of expired tokens. Call on the controller's loop after startup.
    package func startTokenExpiry(of context: NodeContext) {
        guard tokenKey != nil else { return }
        context.every(.milliseconds(node[BrokerKeys.delegationTokenExpiryCheckIntervalMs])) {
            self.removeExpiredTokens()
        }
    }

    private func removeExpiredTokens() {
        guard isActive else { return }
        let records = controller.removeExpiredTokens(at: environment.clock.wallClock)
        guard !records.isEmpty else { return }
        append(records) { failure in if failure == nil { self.removeExpiredTokens() } }
    }
}

/// A request for a token. Nodes have no tokens.
package protocol DelegationTokenRequest: ControllerRequest where Response: ResponseWithErrorCode {
    /// Returns the error response for a `requester` that is not allowed to make this request.
    func errorResponse(_ code: ErrorCode, for requester: Principal) -> Response
}

extension CreateDelegationTokenRequest: DelegationTokenRequest {
    package func handle(on driver: MetadataDriver, by requester: Requester, completion: @escaping Completion) {
        driver.createToken(self, by: requester.principal, completion: completion)
    }
}

extension RenewDelegationTokenRequest: DelegationTokenRequest {
    package func errorResponse(_ code: ErrorCode, for requester: Principal) -> Response {
        Response(TokenExpiry(errorCode: code, milliseconds: -1))
    }

    package func handle(on driver: MetadataDriver, by requester: Requester, completion: @escaping Completion) {
        driver.changeToken(hmac, period: renewPeriodMs, isExpiry: false, by: requester.principal) {
            completion($0.map(Response.init))
        }
    }
}

extension ExpireDelegationTokenRequest: DelegationTokenRequest {
    package func errorResponse(_ code: ErrorCode, for requester: Principal) -> Response {
        Response(TokenExpiry(errorCode: code, milliseconds: -1))
    }

    package func handle(on driver: MetadataDriver, by requester: Requester, completion: @escaping Completion) {
        driver.changeToken(hmac, period: expiryTimePeriodMs, isExpiry: true, by: requester.principal) {
            completion($0.map(Response.init))
        }
    }
}

extension RenewDelegationTokenResponse {
    fileprivate init(_ end: TokenExpiry) {
        self.init()
        errorCode = end.errorCode
        expiryTimestampMs = end.milliseconds
    }
}

extension ExpireDelegationTokenResponse {
    fileprivate init(_ end: TokenExpiry) {
        self.init()
        errorCode = end.errorCode
        expiryTimestampMs = end.milliseconds
    }
}

// Controller handlers for delegation token requests (KIP-48). They look up tokens by HMAC and add the HMAC to the
// response for a new token.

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
        submitClientRequest({ $0.createToken(request, by: requester, at: now) }) { result in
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

    fileprivate func updateTokenExpiry(
        _ secret: ByteSlice, period: Int64, isExpireRequest: Bool, by requester: Principal,
        completion: @escaping (Result<TokenExpiry, MetadataFailure>) -> Void
    ) {
        guard let tokenKey else { return completion(.success(TokenExpiry(errorCode: .delegationTokenAuthDisabled))) }
        let now = environment.clock.wallClock
        let id = controller.image.delegationTokens.first { tokenKey.verifySecret(secret.array, of: $0.tokenId) }?
            .tokenId
        submitClientRequest(
            { $0.updateTokenExpiry(id, period: period, isExpireRequest: isExpireRequest, by: requester, at: now) },
            completion: completion)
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

/// A delegation token request. Only clients send these; nodes have no tokens.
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
        driver.updateTokenExpiry(hmac, period: renewPeriodMs, isExpireRequest: false, by: requester.principal) {
            completion($0.map(Response.init))
        }
    }
}

extension ExpireDelegationTokenRequest: DelegationTokenRequest {
    package func errorResponse(_ code: ErrorCode, for requester: Principal) -> Response {
        Response(TokenExpiry(errorCode: code, milliseconds: -1))
    }

    package func handle(on driver: MetadataDriver, by requester: Requester, completion: @escaping Completion) {
        driver.updateTokenExpiry(hmac, period: expiryTimePeriodMs, isExpireRequest: true, by: requester.principal) {
            completion($0.map(Response.init))
        }
    }
}

extension RenewDelegationTokenResponse {
    fileprivate init(_ expiry: TokenExpiry) {
        self.init()
        errorCode = expiry.errorCode
        expiryTimestampMs = expiry.milliseconds
    }
}

extension ExpireDelegationTokenResponse {
    fileprivate init(_ expiry: TokenExpiry) {
        self.init()
        errorCode = expiry.errorCode
        expiryTimestampMs = expiry.milliseconds
    }
}

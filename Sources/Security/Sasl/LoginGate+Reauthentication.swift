// Further logins on an open connection (KIP-368). They are requests like others, so that their responses leave in order.

import Basics
import Bytes
import Environment
package import WireProtocol

extension LoginGate {
    /// A client has no reason to log in more often, unless its login ends before.
    private static let shortestInterval: Duration = .seconds(1)

    /// Begins another login.
    package func handleReauthentication(_ request: SaslHandshakeRequest) -> SaslHandshakeResponse {
        let interval = min(LoginGate.shortestInterval, lifetime.map { $0 / 2 } ?? LoginGate.shortestInterval)
        guard let login, lastReauthentication.map({ loop.now - $0 >= interval }) ?? true else {
            return SaslHandshakeResponse { $0.errorCode = .illegalSaslState }
        }
        lastReauthentication = loop.now
        let response = begin(request.mechanism)
        // As in Kafka, the client learns by its next message that it must keep its mechanism.
        if let exchange, exchange.mechanism != login.mechanism { self.exchange?.isOfOtherMechanism = true }
        return response
    }

    /// Continues the login that `handleReauthentication` has begun. After a refusal the connection must close.
    package func handleReauthentication(
        _ request: SaslAuthenticateRequest, _ completion: @escaping (SaslAuthenticateResponse) -> Void
    ) {
        guard let exchange else {
            return completion(
                SaslAuthenticateResponse {
                    $0.errorCode = .illegalSaslState
                    $0.errorMessage = "SaslHandshake comes before SaslAuthenticate."
                })
        }
        guard !exchange.isOfOtherMechanism else {
            return refuse(SecurityError("the client has logged in by another mechanism"), exchange.mechanism) {
                completion($0.response)
            }
        }
        advance(request.authBytes.array) { completion($0.response) }
    }
}

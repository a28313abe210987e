// Server-side SASL reauthentication on an open connection (KIP-368). These requests take the normal request path, so
// that responses stay in order.
//
// `authenticated` holds the current session's user and mechanism, neither of which may change. `exchange` is the SASL
// exchange in progress, and `advance` feeds it a client message. `reject` reports a generic authentication failure
// after a delay.

import Basics
import Bytes
import Environment
package import KafkaProtocol

extension SaslServerTransport {
    /// The minimum time between reauthentications, unless a short session lifetime requires less.
    private static let minReauthenticationInterval: Duration = .seconds(1)

    /// Starts reauthentication. Returns ILLEGAL_SASL_STATE if the client has not authenticated, or if its previous
    /// reauthentication began too recently.
    package func handleReauthentication(_ request: SaslHandshakeRequest) -> SaslHandshakeResponse {
        let interval = min(
            SaslServerTransport.minReauthenticationInterval,
            lifetime.map { $0 / 2 } ?? SaslServerTransport.minReauthenticationInterval)
        guard let authenticated, lastReauthentication.map({ loop.now - $0 >= interval }) ?? true else {
            return SaslHandshakeResponse { $0.errorCode = .illegalSaslState }
        }
        lastReauthentication = loop.now
        let response = beginExchange(request.mechanism)
        // As in Kafka, a change of mechanism is rejected in the response to the next message.
        if let exchange, exchange.mechanism != authenticated.mechanism { self.exchange?.hasMechanismMismatch = true }
        return response
    }

    /// Continues reauthentication after the handshake. The connection must close after a failure.
    package func handleReauthentication(
        _ request: SaslAuthenticateRequest, completion: @escaping (SaslAuthenticateResponse) -> Void
    ) {
        guard let exchange else {
            return completion(
                SaslAuthenticateResponse {
                    $0.errorCode = .illegalSaslState
                    $0.errorMessage = "SaslHandshake must be sent before SaslAuthenticate."
                })
        }
        guard !exchange.hasMechanismMismatch else {
            return reject(
                SecurityError("the SASL mechanism cannot change during reauthentication"), mechanism: exchange.mechanism
            ) {
                completion($0.response)
            }
        }
        advance(request.authBytes.array) { completion($0.response) }
    }
}

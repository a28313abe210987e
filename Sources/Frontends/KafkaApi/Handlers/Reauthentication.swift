// SaslHandshake and SaslAuthenticate for reauthentication on an established connection. `SaslServerTransport` handles
// the initial authentication, before any request reaches the session.

import Bytes
import KafkaProtocol
import Security

enum ReauthenticationHandler {
    static func handshake(_ request: SaslHandshakeRequest, call: Call) {
        call.respond(
            call.saslTransport?.handleReauthentication(request)
                ?? SaslHandshakeResponse { $0.errorCode = .illegalSaslState })
    }

    /// Whether the request in `frame` is allowed after the SASL session has expired.
    static func isAllowedAfterSessionExpiry(_ frame: ByteSlice) -> Bool {
        let key = frame.count >= 2 ? ApiKey(rawValue: frame.load(Int16.self, at: 0)) : nil
        return key == .saslHandshake || key == .saslAuthenticate
    }

    static func authenticate(_ request: SaslAuthenticateRequest, call: Call) {
        guard let sasl = call.saslTransport else {
            return call.respond(
                SaslAuthenticateResponse {
                    $0.errorCode = .illegalSaslState
                    $0.errorMessage = "SASL is not enabled on this listener."
                })
        }
        sasl.handleReauthentication(request) { response in
            if response.errorCode == .saslAuthenticationFailed {
                call.respondAndClose(response)
            } else {
                call.respond(response)
            }
        }
    }
}

// SaslHandshake and SaslAuthenticate on a connection that is open already.
// `LoginGate` handles the first login, before the connection gets any request.

import Bytes
import Security
import WireProtocol

enum LoginsHandler {
    static func handshake(_ request: SaslHandshakeRequest, _ call: Call) {
        call.answer(call.loginGate?.handleReauthentication(request) ?? SaslHandshakeResponse { $0.errorCode = .illegalSaslState })
    }

    /// Whether the request in `frame` may come when the login has ended.
    static func mayFollowSession(_ frame: ByteSlice) -> Bool {
        let key = frame.count >= 2 ? ApiKey(rawValue: frame.load(Int16.self, at: 0)) : nil
        return key == .saslHandshake || key == .saslAuthenticate
    }

    static func authenticate(_ request: SaslAuthenticateRequest, _ call: Call) {
        guard let gate = call.loginGate else {
            return call.answer(
                SaslAuthenticateResponse {
                    $0.errorCode = .illegalSaslState
                    $0.errorMessage = "The listener has no logins."
                })
        }
        gate.handleReauthentication(request) { response in
            if response.errorCode == .saslAuthenticationFailed { call.answerLast(response) } else { call.answer(response) }
        }
    }
}

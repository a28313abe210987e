// SASL OAUTHBEARER (RFC 7628): the client presents a token from an issuer that the server trusts.

import Basics
import Bytes

/// The initial client response in an OAUTHBEARER exchange.
package struct BearerMessage {
    private static let separator = UInt8(0x01)

    /// The authorization identity, or nil for the user that the token names.
    package let authorizationId: String?
    package let token: String

    package init(_ message: [UInt8]) throws(SecurityError) {
        let malformed = SecurityError("malformed OAUTHBEARER message")
        // The GS2 header, then key-value pairs, then two empty parts from the trailing separators.
        let parts = message.split(separator: BearerMessage.separator, omittingEmptySubsequences: false)
        guard parts.count >= 4, parts.suffix(2).allSatisfy(\.isEmpty) else { throw malformed }
        let gs2Header = parts[0].split(separator: UInt8(ascii: ","), omittingEmptySubsequences: false)
        guard gs2Header.count == 3, gs2Header[0].elementsEqual("n".utf8), gs2Header[2].isEmpty,
            let name = String(validating: gs2Header[1], as: UTF8.self),
            name.isEmpty || name.utf8.starts(with: "a=".utf8) && name.utf8.count > 2
        else { throw malformed }
        authorizationId =
            name.isEmpty ? nil : SaslName.unescaped(String(decoding: name.utf8.dropFirst(2), as: UTF8.self))
        var found: String?
        for part in parts.dropFirst().dropLast(2) {
            guard let pair = String(validating: part, as: UTF8.self), let equals = pair.firstIndex(of: "="),
                equals != pair.startIndex
            else { throw malformed }
            guard pair[..<equals] == "auth" else { continue }
            let fields = pair[pair.index(after: equals)...].split(separator: " ")
            guard found == nil, fields.count == 2, fields[0].lowercased() == "bearer" else { throw malformed }
            found = String(fields[1])
        }
        guard let found else { throw malformed }
        token = found
    }

    /// Encodes the initial client message for `token`.
    static func bytes(token: String, extensions: [String: String]) -> [UInt8] {
        let pairs = [("auth", "Bearer \(token)")] + extensions.sorted { $0.key < $1.key }
        return Array("n,,\u{1}\(pairs.map { "\($0)=\($1)\u{1}" }.joined())\u{1}".utf8)
    }

    /// The client's acknowledgement of a rejected token. The server then fails the authentication.
    static let errorAcknowledgement = [separator]
}

/// The server side of one OAUTHBEARER exchange.
struct BearerServer {
    private static let rejection = Array(#"{"status":"invalid_token"}"#.utf8)

    let validator: TokenValidator
    let now: @Sendable () -> Timestamp
    /// Why the token was rejected. The client has been notified, and its next message ends the exchange.
    private var failure: SecurityError?
    private var hasFetchedKeys = false

    init(_ validator: TokenValidator, now: @escaping @Sendable () -> Timestamp) {
        self.validator = validator
        self.now = now
    }

    /// Validates the client's token. An unknown signing key requests one JWKS refresh, after which the caller submits
    /// the same message again. An invalid token returns an error challenge, and the client's next message throws. A
    /// malformed message throws immediately.
    mutating func respond(to message: [UInt8]) throws(SecurityError) -> SaslReply {
        if let failure { throw failure }
        let message = try BearerMessage(message)
        do throws(SecurityError) {
            let token = try JsonWebToken(message.token)
            if token.algorithm != nil, !validator.keys.hasKey(of: token), !hasFetchedKeys {
                hasFetchedKeys = true
                return .needsKeyRefresh(validator.keys, keyId: token.keyId ?? "")
            }
            let user = try validator.validate(token, at: now())
            guard message.authorizationId == nil || message.authorizationId == user.name else {
                throw SecurityError.identityMismatch
            }
            return .done([], user)
        } catch {
            failure = error
            return .rejected(BearerServer.rejection, error)
        }
    }
}

import Basics
import Bytes
import Security
import Testing

/// Tests JWT validation and the SASL OAUTHBEARER exchange.
@Suite struct TokenTests {
    private static let now = Timestamp(milliseconds: ExampleTokens.start + 60_000)

    private static func rules() throws -> TokenValidator {
        let keys = try JsonWebKey.parseKeySet(ByteSlice(ExampleTokens.keys.utf8))
        #expect(keys.count == 4, "keys for encryption and of other kinds are left out")
        return TokenValidator(keys: JwksCache(fixed: keys), audiences: ["martlet"], issuer: "https://issuer")
    }

    private static func check(
        _ token: String, after seconds: Int64 = 60, _ change: (inout TokenValidator) -> Void = { _ in }
    ) throws -> SaslUser {
        var rules = try rules()
        change(&rules)
        return try rules.validate(
            try JsonWebToken(token), at: Timestamp(milliseconds: ExampleTokens.start + seconds * 1000))
    }

    @Test(arguments: [
        ExampleTokens.rs256, ExampleTokens.rs384, ExampleTokens.rs512, ExampleTokens.ps256, ExampleTokens.ps384,
        ExampleTokens.ps512, ExampleTokens.es256, ExampleTokens.es384, ExampleTokens.es512,
    ])
    func `a signed token authenticates its user, and a tampered one is rejected`(token: String) throws {
        let user = try Self.check(token)
        #expect(user.name == "alice" && user.expiresAt?.milliseconds == ExampleTokens.start + 3_630_000)
        // Combine another user's claims with the original signature.
        let parts = token.split(separator: ".")
        let body = Base64.encode(Array(#"{"sub":"root","iat":1700000000,"exp":1700003600}"#.utf8)).prefix { $0 != "=" }
        #expect(throws: SecurityError("the token's signature is invalid")) {
            try Self.check("\(parts[0]).\(body).\(parts[2])") {
                $0.audiences = []
                $0.issuer = nil
            }
        }
    }

    @Test(arguments: [
        (ExampleTokens.unsigned, "has no signature"),
        (ExampleTokens.symmetric, "unsupported signature algorithm HS256"),
        (ExampleTokens.wrongSigningKey, "token's signature is invalid"),
        (ExampleTokens.unknownKey, "signing key 'new' is not in the issuer's JWKS"),
        (ExampleTokens.curveForRsa, "token's signature is invalid"),
        (ExampleTokens.otherAudience, "unexpected audience (aud): else"),
        (ExampleTokens.noAudience, "unexpected audience (aud)"),
        (ExampleTokens.otherIssuer, "unexpected issuer"), (ExampleTokens.noExpiry, "has no expiration time"),
        (ExampleTokens.noIssueTime, "has no issued-at time"), (ExampleTokens.notYetValid, "not valid yet"),
        (ExampleTokens.noUser, "the sub claim is missing"), (ExampleTokens.blankUser, "the sub claim is empty"),
        (ExampleTokens.duplicateScope, "has empty or duplicate scopes"),
        (ExampleTokens.critical, "requires unsupported extensions"),
        ("", "not a valid JSON Web Token"), ("a.b", "not a valid JSON Web Token"),
        ("e30.e30.", "has no signature algorithm"),
    ])
    func `an invalid token is rejected with the reason`(token: String, reason: String) throws {
        let error = #expect(throws: SecurityError.self) { try Self.check(token) }
        #expect(error?.description.contains(reason) ?? false, "\(error?.description ?? "")")
    }

    /// Another JWT parser might pick the other value of a duplicate key.
    @Test func `a token with duplicate JSON keys is rejected`() {
        func token(_ header: String, _ claims: String) -> String {
            [header, claims].map { text in
                String(
                    Base64.encode(Array(text.utf8)).map { $0 == "+" ? "-" : $0 == "/" ? "_" : $0 }.prefix { $0 != "=" })
            }.joined(separator: ".") + "."
        }
        let header = #"{"alg":"none"}"#
        let claims = #"{"sub":"carol"}"#
        #expect(throws: Never.self) { try JsonWebToken(token(header, claims)) }
        #expect(throws: SecurityError("the token has a duplicate 'sub' field")) {
            try JsonWebToken(token(header, #"{"sub":"carol","exp":1,"sub":"dave"}"#))
        }
        // The same key, written with a JSON escape.
        #expect(throws: SecurityError("the token has a duplicate 'sub' field")) {
            try JsonWebToken(token(header, #"{"sub":"carol","\u0073ub":"dave"}"#))
        }
        #expect(throws: SecurityError("the token has a duplicate 'alg' field")) {
            try JsonWebToken(token(#"{"alg":"none","alg":"RS256"}"#, claims))
        }
        #expect(throws: SecurityError.self) { try JsonWebToken(token(header, "[]")) }
    }

    @Test func `token expiry allows for clock skew`() throws {
        // The session expiry includes the clock skew. Otherwise the client would be disconnected on its first request.
        let late = try Self.check(ExampleTokens.rs256, after: 3629)
        #expect(late.name == "alice" && late.expiresAt?.milliseconds == ExampleTokens.start + 3_630_000)
        let exact = try Self.check(ExampleTokens.rs256, after: 3599) { $0.clockSkew = .zero }
        #expect(exact.expiresAt?.milliseconds == ExampleTokens.start + 3_600_000)
        #expect(throws: SecurityError("the token has expired")) { try Self.check(ExampleTokens.rs256, after: 3630) }
        #expect(try Self.check(ExampleTokens.notYetValid, after: 2970).name == "alice")
        #expect(throws: SecurityError.self) {
            try Self.check(ExampleTokens.rs256, after: 3601) { $0.clockSkew = .zero }
        }
    }

    @Test func `claim names are configurable and checks can be disabled`() throws {
        let user = try Self.check(ExampleTokens.customUserClaim) {
            $0.userClaim = "client"
            $0.scopeClaim = "scp"
        }
        #expect(user.name == "carol")
        #expect(try Self.check(ExampleTokens.otherAudience) { $0.audiences = [] }.name == "alice")
        #expect(try Self.check(ExampleTokens.otherIssuer) { $0.issuer = nil }.name == "alice")
        #expect(try Self.check(ExampleTokens.unsigned) { $0.acceptsUnsigned = true }.name == "alice")
        // Allowing unsigned tokens does not allow invalid signatures.
        #expect(throws: SecurityError.self) {
            try Self.check(ExampleTokens.wrongSigningKey) { $0.acceptsUnsigned = true }
        }
    }

    // MARK: Messages

    private static func server(_ rules: TokenValidator) -> SaslServer {
        var users = SaslUsers(passwords: [:], now: { now }) { _, _ in nil }
        users.tokenValidator = rules
        return SaslServer(.bearer, users: users)
    }

    private static func message(_ token: String, identity: String = "") -> [UInt8] {
        Array("n,\(identity),\u{1}auth=Bearer \(token)\u{1}host=here\u{1}\u{1}".utf8)
    }

    @Test func `a client authenticates with a valid bearer token`() throws {
        for identity in ["", "a=alice"] {
            var server = Self.server(try Self.rules())
            guard
                case .done([], let user) = try server.respond(to: Self.message(ExampleTokens.rs256, identity: identity))
            else {
                Issue.record("the token is refused")
                return
            }
            #expect(user.name == "alice")
        }
    }

    @Test(arguments: [
        (ExampleTokens.otherAudience, ""), (ExampleTokens.unsigned, ""), ("x", ""), (ExampleTokens.rs256, "a=bob"),
    ])
    func `a rejected client gets an error challenge, then a failure`(token: String, identity: String) throws {
        var server = Self.server(try Self.rules())
        guard case .rejected(let bytes, let reason) = try server.respond(to: Self.message(token, identity: identity))
        else {
            Issue.record("the token is accepted")
            return
        }
        #expect(String(decoding: bytes, as: UTF8.self) == #"{"status":"invalid_token"}"#)
        // Any further message fails authentication, even a valid token.
        for next in [[1], Self.message(ExampleTokens.rs256)] {
            #expect(throws: reason) { try server.respond(to: next) }
        }
    }

    @Test func `an unknown key ID triggers one JWKS refresh`() throws {
        var server = Self.server(try Self.rules())
        guard case .needsKeyRefresh(_, "new") = try server.respond(to: Self.message(ExampleTokens.unknownKey)) else {
            Issue.record("the keys are not fetched")
            return
        }
        guard case .rejected = try server.respond(to: Self.message(ExampleTokens.unknownKey)) else {
            Issue.record("the token is accepted")
            return
        }
    }

    @Test(arguments: [
        "", "\u{1}\u{1}", "n,,", "n,,\u{1}\u{1}", "n,,\u{1}auth=Bearer x\u{1}", "y,,\u{1}auth=Bearer x\u{1}\u{1}",
        "n,,\u{1}auth=Basic x\u{1}\u{1}", "n,,\u{1}auth=Bearer\u{1}\u{1}", "n,,\u{1}auth=Bearer x y\u{1}\u{1}",
        "n,b=x,\u{1}auth=Bearer x\u{1}\u{1}", "n,,\u{1}host=x\u{1}\u{1}",
        "n,,\u{1}auth=Bearer x\u{1}auth=Bearer y\u{1}\u{1}",
    ])
    func `malformed OAUTHBEARER messages are rejected`(text: String) {
        #expect(throws: SecurityError("malformed OAUTHBEARER message")) { try BearerMessage(Array(text.utf8)) }
    }

    @Test func `a token endpoint response yields the token and its lifetime`() throws {
        func response(_ text: String) throws -> (token: String, life: Duration) {
            try TokenSource.parseResponse(ByteSlice(text.utf8), at: Self.now)
        }
        let plain = try response(#"{"access_token":"abc","token_type":"Bearer","expires_in":300}"#)
        #expect(plain.token == "abc" && plain.life == .seconds(300))
        // Without an explicit lifetime in the response, the token's own expiry applies.
        #expect(try response(#"{"access_token":"\#(ExampleTokens.rs256)"}"#).life == .seconds(3540))
        #expect(try response(#"{"access_token":"abc"}"#).life == .zero)
        for text in ["", "{}", #"{"access_token":7}"#, #"{"access_token":"a b"}"#] {
            #expect(throws: SecurityError.self) { try response(text) }
        }
    }
}

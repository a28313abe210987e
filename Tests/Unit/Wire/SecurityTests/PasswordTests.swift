// Tests SASL PLAIN and SCRAM authentication with passwords and delegation tokens. Client and server run on one thread.

import Basics
import Environment
import Security
import Testing

@Suite struct PasswordTests {
    /// The same name with a precomposed and a combining accent. Swift considers the two strings equal.
    private static let precomposed = "zo\u{eb}"
    private static let decomposed = "zoe\u{308}"
    private static let mechanisms: [SaslMechanism] = [.plain, .scram(.sha256), .scram(.sha512)]

    private static func credential(_ mechanism: ScramMechanism, _ password: String) throws -> ScramCredential {
        let salt = secureRandomBytes(ScramCredential.saltSize)
        let salted = try mechanism.saltedPassword(password, salt: salt, iterations: ScramCredential.defaultIterations)
        return try ScramCredential(
            mechanism, saltedPassword: salted, salt: salt, iterations: ScramCredential.defaultIterations)
    }

    /// Returns users with the given passwords, plus a delegation token owned by alice.
    private static func users(_ passwords: KeyValuePairs<String, String>) -> SaslUsers {
        let known = passwords.map { (name: Array($0.key.utf8), password: $0.value) }
        var users = SaslUsers(
            passwords: Dictionary(passwords.map { ($0.key, $0.value) }) { first, _ in first },
            now: { Timestamp(milliseconds: 0) }
        ) { mechanism, name in
            known.first { $0.name == Array(name.utf8) }.flatMap { try? credential(mechanism, $0.password) }
        }
        users.delegationToken = { mechanism, id in
            guard id == "token-id", let credential = try? credential(mechanism, "token-secret") else { return nil }
            return (SaslUser("alice", hasDelegationToken: true), credential)
        }
        return users
    }

    /// Runs the SASL exchange and returns the authenticated user.
    private static func authenticate(_ account: SaslAccount, _ users: SaslUsers) throws -> SaslUser {
        var client = SaslClient(account, token: nil)
        var server = SaslServer(account.mechanism, users: users)
        var message = client.initialResponse()
        while true {
            switch try server.respond(to: message) {
            case .challenge(let bytes): message = try #require(try client.respond(to: bytes))
            case .done(let bytes, let user):
                #expect(try client.respond(to: bytes) == nil, "the client has not found out whom it talks to")
                return user
            default: throw SecurityError("an answer that is none of a password")
            }
        }
    }

    @Test(arguments: mechanisms)
    func `the correct password authenticates user names with special characters`(mechanism: SaslMechanism) throws {
        let names = ["alice", "a=b,c=2Cd", ",\u{301}x", "=\u{301}", Self.precomposed, "CN=a\\,b"]
        for name in names {
            let user = try Self.authenticate(
                SaslAccount(mechanism, user: name, password: "p=,ß"), Self.users([name: "p=,ß"]))
            #expect(Array(user.name.utf8) == Array(name.utf8) && !user.hasDelegationToken && user.expiresAt == nil)
        }
    }

    @Test(arguments: mechanisms)
    func `wrong passwords, unknown users and overlong names are rejected`(mechanism: SaslMechanism) {
        let users = Self.users(["alice": "secret", Self.precomposed: "secret"])
        for (name, password) in [
            ("alice", "secre"), ("alice", "secret1"), ("alice", "Secret"), ("bob", "secret"),
            (Self.decomposed, "secret"),
        ] {
            #expect(throws: SecurityError("unknown user or wrong password: \(name)")) {
                try Self.authenticate(SaslAccount(mechanism, user: name, password: password), users)
            }
        }
        let long = String(repeating: "x", count: Principal.maxNameBytes + 1)
        #expect(throws: SecurityError("the user name has 4097 bytes; at most 4096 are allowed")) {
            try Self.authenticate(SaslAccount(mechanism, user: long, password: "secret"), Self.users([long: "secret"]))
        }
        #expect(throws: Never.self) {
            try Self.authenticate(
                SaslAccount(mechanism, user: String(long.dropLast()), password: "x"),
                Self.users([String(long.dropLast()): "x"]))
        }
    }

    @Test(arguments: [(1, false), (4095, false), (4096, true), (1_000_000, true), (1_000_001, false)])
    func `the client rejects SCRAM iteration counts that are too low or too high`(iterations: Int, isAccepted: Bool)
        throws
    {
        var client = SaslClient(SaslAccount(.scram(.sha256), user: "alice", password: "secret"), token: nil)
        let nonce = try #require(String(decoding: client.initialResponse(), as: UTF8.self).split(separator: ",r=").last)
        let challenge = Array("r=\(nonce)server,s=c2FsdA==,i=\(iterations)".utf8)
        guard !isAccepted else {
            let proof = try #require(try client.respond(to: challenge))
            #expect(String(decoding: proof, as: UTF8.self).contains(",p="))
            return
        }
        let error = #expect(throws: SecurityError.self) { try client.respond(to: challenge) }
        #expect(
            error?.description.contains("requested \(iterations) SCRAM iterations; expected 4096 to 1000000") ?? false)
    }

    @Test(arguments: [ScramMechanism.sha256, .sha512])
    func `the server does not reveal which users exist`(mechanism: ScramMechanism) throws {
        let users = Self.users(["alice": "secret"])
        func salt(_ name: String) throws -> (salt: String, iterations: String) {
            var server = SaslServer(.scram(mechanism), users: users)
            guard case .challenge(let bytes) = try server.respond(to: Array("n,,n=\(name),r=abc".utf8)) else {
                return ("", "")
            }
            let parts = String(decoding: bytes, as: UTF8.self).split(separator: ",")
            return (String(parts[1]), String(parts[2]))
        }
        let known = try salt("alice")
        let unknown = try salt("bob")
        let again = try salt("bob")
        let other = try salt("carol")
        #expect(known.salt.count == unknown.salt.count && unknown == again && unknown.salt != other.salt)
        #expect(["i=4096", "i=8192"].contains(unknown.iterations))
    }

    @Test func `a delegation token works with or without the tokenauth extension`() throws {
        var account = SaslAccount(.scram(.sha256), user: "token-id", password: "token-secret")
        for sendsExtension in [true, false] {
            account.isDelegationToken = sendsExtension
            let user = try Self.authenticate(account, Self.users(["alice": "secret"]))
            #expect(user.name == "alice" && user.hasDelegationToken)
        }
        // With the token extension set, a regular password is not accepted.
        account = SaslAccount(.scram(.sha256), user: "alice", password: "secret")
        account.isDelegationToken = true
        #expect(throws: SecurityError.self) { try Self.authenticate(account, Self.users(["alice": "secret"])) }
    }

    @Test(arguments: [
        "", "n", "n,,", "n,,n=a", "n,,n=a,r=", "y,,n=a,r=b", "p=tls-unique,,n=a,r=b", "n,,n,r=b", "n,a=b,n=a,r=b",
        "n,,n=a,,r=b", "n,,n=a,r=\u{fffd}\u{0}x,=",
    ])
    func `malformed SCRAM client-first messages are rejected`(text: String) {
        var server = SaslServer(.scram(.sha256), users: Self.users(["a": "secret"]))
        #expect(throws: SecurityError.self) { try server.respond(to: Array(text.utf8)) }
    }
}

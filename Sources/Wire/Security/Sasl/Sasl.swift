// The client and server sides of the SASL mechanisms PLAIN, SCRAM and OAUTHBEARER.

package import Basics
package import Environment

package enum SaslMechanism: Hashable, Sendable {
    case plain
    case scram(ScramMechanism)
    case bearer

    package init?(_ name: String) {
        switch name.uppercased() {
        case "PLAIN": self = .plain
        case "OAUTHBEARER": self = .bearer
        default:
            guard let scram = ScramMechanism(name) else { return nil }
            self = .scram(scram)
        }
    }

    package var name: String {
        switch self {
        case .plain: "PLAIN"
        case .scram(let mechanism): mechanism.name
        case .bearer: "OAUTHBEARER"
        }
    }
}

/// An authenticated user.
package struct SaslUser: Hashable, Sendable {
    package var name: String
    /// When the user's token expires. Nil for password authentication.
    package var expiresAt: Timestamp?
    /// Whether the user authenticated with a delegation token.
    package var hasDelegationToken = false

    package init(_ name: String, expiresAt: Timestamp? = nil, hasDelegationToken: Bool = false) {
        self.name = name
        self.expiresAt = expiresAt
        self.hasDelegationToken = hasDelegationToken
    }
}

/// The server's reply to one SASL message.
package enum SaslReply: Sendable {
    case challenge([UInt8])
    case done([UInt8], SaslUser)
    /// Authentication failed. The client receives these bytes now, and an error after its next message.
    case rejected([UInt8], SecurityError)
    /// The caller must refresh the issuer's keys and then submit the same message again.
    case needsKeyRefresh(JwksCache, keyId: String)
}

/// The credentials that a listener accepts.
package struct SaslUsers: Sendable {
    /// SASL/PLAIN passwords by user name.
    package var passwords: [String: String]
    package var credential: @Sendable (ScramMechanism, String) -> ScramCredential?
    /// Looks up a delegation token's owner and SCRAM credential by token ID.
    package var delegationToken: @Sendable (ScramMechanism, String) -> (owner: SaslUser, credential: ScramCredential)? =
        { _, _ in
            nil
        }
    /// Validates OAUTHBEARER tokens. Nil if the listener does not offer that mechanism.
    package var tokenValidator: TokenValidator?
    package var now: @Sendable () -> Timestamp

    package init(
        passwords: [String: String], now: @escaping @Sendable () -> Timestamp,
        credential: @escaping @Sendable (ScramMechanism, String) -> ScramCredential?
    ) {
        self.passwords = passwords
        self.now = now
        self.credential = credential
    }
}

/// The server side of one SASL exchange.
package struct SaslServer {
    private enum Exchange {
        case plain([String: String])
        case scram(ScramServer)
        case bearer(BearerServer)
        case unavailable
    }

    private var exchange: Exchange

    package init(_ mechanism: SaslMechanism, users: SaslUsers) {
        switch mechanism {
        case .plain: exchange = .plain(users.passwords)
        case .scram(let scram): exchange = .scram(ScramServer(scram, users: users))
        case .bearer: exchange = users.tokenValidator.map { .bearer(BearerServer($0, now: users.now)) } ?? .unavailable
        }
    }

    package mutating func respond(to message: [UInt8]) throws(SecurityError) -> SaslReply {
        switch exchange {
        case .plain(let passwords): return .done([], SaslUser(try SaslServer.checkPlain(message, passwords: passwords)))
        case .scram(var server):
            let reply = try server.respond(to: message)
            exchange = .scram(server)
            return reply
        case .bearer(var server):
            let reply = try server.respond(to: message)
            exchange = .bearer(server)
            return reply
        case .unavailable: throw SecurityError("OAUTHBEARER token validation is not configured for this listener")
        }
    }

    /// Verifies a PLAIN message (RFC 4616): authorization identity, user name and password, separated by NUL bytes.
    private static func checkPlain(_ message: [UInt8], passwords: [String: String]) throws(SecurityError) -> String {
        let parts = message.split(separator: 0, omittingEmptySubsequences: false).map { Array($0) }
        guard parts.count == 3, let user = String(validating: parts[1], as: UTF8.self), !user.isEmpty, !parts[2].isEmpty
        else {
            throw SecurityError("malformed PLAIN message")
        }
        guard parts[0].isEmpty || parts[0] == parts[1] else { throw SecurityError.identityMismatch }
        _ = try Principal(checked: user)
        // Compare bytes, because Swift treats canonically equivalent Unicode strings as equal.
        guard let index = passwords.index(forKey: user), passwords[index].key.utf8.elementsEqual(user.utf8),
            constantTimeEquals(Array(passwords[index].value.utf8), parts[2])
        else {
            throw SecurityError("unknown user or wrong password: \(user)")
        }
        return user
    }
}

/// The credentials that this process uses to authenticate to servers.
package struct SaslAccount: Sendable {
    package var mechanism: SaslMechanism
    package var user: String
    package var password: String
    /// Whether `user` and `password` are a delegation token's ID and HMAC.
    package var isDelegationToken = false
    /// Supplies OAUTHBEARER tokens.
    package var tokenSource: TokenSource?

    package init(_ mechanism: SaslMechanism, user: String, password: String) {
        self.mechanism = mechanism
        self.user = user
        self.password = password
    }

    /// `entry` is the parsed `sasl.jaas.config`, and `value` looks up other settings.
    package init(
        _ mechanism: SaslMechanism, entry: JaasEntry?, files: any FileSystem, clock: any Clock,
        value: (String) -> String?
    ) throws(SecurityError) {
        if mechanism == .bearer {
            self.init(.bearer, user: "", password: "")
            tokenSource = try TokenSource(options: entry?.options ?? [:], files: files, clock: clock, value: value)
            return
        }
        guard let entry else {
            throw SecurityError("SASL authentication requires sasl.username and sasl.password, or sasl.jaas.config")
        }
        guard let account = entry.account else {
            throw SecurityError("sasl.jaas.config: username and password are missing")
        }
        self.init(mechanism, user: account.user, password: account.password)
        isDelegationToken = entry.options["tokenauth"]?.lowercased() == "true"
    }
}

/// The client side of one SASL exchange.
package struct SaslClient {
    private let initialMessage: [UInt8]
    private var scram: ScramClient?
    private let isBearer: Bool

    /// `token` is the OAUTHBEARER token from the account's `TokenSource`, if any.
    package init(_ account: SaslAccount, token: String?) {
        isBearer = token != nil
        if let token {
            initialMessage = BearerMessage.bytes(token: token, extensions: account.tokenSource?.extensions ?? [:])
        } else if case .scram(let mechanism) = account.mechanism {
            let client = ScramClient(
                mechanism, user: account.user, password: account.password, isDelegationToken: account.isDelegationToken)
            initialMessage = client.clientFirstMessage()
            scram = client
        } else {
            initialMessage = [0] + Array(account.user.utf8) + [0] + Array(account.password.utf8)
        }
    }

    package func initialResponse() -> [UInt8] { initialMessage }

    /// Returns the next message, or nil when authentication is complete.
    package mutating func respond(to message: [UInt8]) throws(SecurityError) -> [UInt8]? {
        // An empty message means the server accepted the token; anything else is an error.
        if isBearer { return message.isEmpty ? nil : BearerMessage.errorAcknowledgement }
        return try scram?.respond(to: message)
    }
}

extension SecurityError {
    /// SASL lets a client authenticate as one user and act as another. Martlet does not allow that.
    static let identityMismatch = SecurityError(
        "the authorization identity does not match the authenticated user; leave the authorization identity empty")
}

// OAUTHBEARER (RFC 7628): the client shows a token of an issuer that the server trusts.

import Basics
import Bytes

/// The first message of a client.
package struct BearerMessage {
    private static let separator = UInt8(0x01)

    /// The user as whom the client wants to log in; nil for the user that the token names.
    package let identity: String?
    package let token: String

    package init(_ message: [UInt8]) throws(SecurityError) {
        let malformed = SecurityError("a malformed message of OAUTHBEARER")
        // The head, pairs of a name and a value, and nothing twice.
        let parts = message.split(separator: BearerMessage.separator, omittingEmptySubsequences: false)
        guard parts.count >= 4, parts.suffix(2).allSatisfy(\.isEmpty) else { throw malformed }
        let head = parts[0].split(separator: UInt8(ascii: ","), omittingEmptySubsequences: false)
        guard head.count == 3, head[0].elementsEqual("n".utf8), head[2].isEmpty,
            let name = String(validating: head[1], as: UTF8.self),
            name.isEmpty || name.utf8.starts(with: "a=".utf8) && name.utf8.count > 2
        else { throw malformed }
        identity = name.isEmpty ? nil : SaslName.read(String(decoding: name.utf8.dropFirst(2), as: UTF8.self))
        var found: String?
        for part in parts.dropFirst().dropLast(2) {
            guard let pair = String(validating: part, as: UTF8.self), let equals = pair.firstIndex(of: "="),
                equals != pair.startIndex
            else { throw malformed }
            guard pair[..<equals] == "auth" else { continue }
            let words = pair[pair.index(after: equals)...].split(separator: " ")
            guard found == nil, words.count == 2, words[0].lowercased() == "bearer" else { throw malformed }
            found = String(words[1])
        }
        guard let found else { throw malformed }
        token = found
    }

    /// Returns the first message of a client that shows `token`.
    static func bytes(token: String, extensions: [String: String]) -> [UInt8] {
        let pairs = [("auth", "Bearer \(token)")] + extensions.sorted { $0.key < $1.key }
        return Array("n,,\u{1}\(pairs.map { "\($0)=\($1)\u{1}" }.joined())\u{1}".utf8)
    }

    /// The message by which a client confirms that its token was rejected. The server then ends the login.
    static let errorConfirmation = [separator]
}

/// One login of a client.
struct BearerServer {
    private static let rejection = Array(#"{"status":"invalid_token"}"#.utf8)

    let rules: TokenRules
    let now: @Sendable () -> Timestamp
    /// Why the token was rejected. The client has been told, and the login ends with its next message.
    private var failure: SecurityError?
    private var hasFetchedKeys = false

    init(_ rules: TokenRules, now: @escaping @Sendable () -> Timestamp) {
        self.rules = rules
        self.now = now
    }

    mutating func respond(to message: [UInt8]) throws(SecurityError) -> SaslReply {
        if let failure { throw failure }
        let message = try BearerMessage(message)
        do throws(SecurityError) {
            let token = try JsonWebToken(message.token)
            if token.algorithm != nil, !rules.keys.hasKey(of: token), !hasFetchedKeys {
                hasFetchedKeys = true
                return .afterFetch(rules.keys, keyId: token.keyId ?? "")
            }
            let user = try rules.check(token, at: now())
            guard message.identity == nil || message.identity == user.name else { throw SecurityError.otherUser }
            return .done([], user)
        } catch {
            failure = error
            return .rejected(BearerServer.rejection, error)
        }
    }
}

// Provides OAUTHBEARER tokens for outgoing connections: a fixed token, a token file, or tokens requested from an issuer
// with client credentials (RFC 6749, 4.4) and renewed before they expire.
//
// Thread-safe.

package import Basics
package import Bytes
package import Environment
package import HttpClientIO
import Synchronization

package final class TokenSource: Sendable {
    package enum Origin: Sendable {
        case fixed(String)
        /// The file is read for each authentication, because another process may update it.
        case file(String, any FileSystem)
        case issuer(WebRequest)
    }

    private struct State: Sendable {
        var token: String?
        /// When to request a new token. The current one stays valid until `expiresAt`.
        var renewsAt = Instant.distantFuture
        var expiresAt = Instant.distantFuture
        var isFetching = false
        var waiting: [Confined<(Result<String, SecurityError>) -> Void>] = []
    }

    /// The fraction of a token's lifetime after which the next authentication requests a new token and waits for it.
    /// There is no background refresh.
    private static let renewalFraction = 0.8
    private static let maxFileSize = 64 << 10

    private let origin: Origin
    /// SASL extensions sent with the token.
    let extensions: [String: String]
    private let clock: any Clock
    private let state = Mutex(State())

    package init(_ origin: Origin, extensions: [String: String] = [:], clock: any Clock) {
        self.origin = origin
        self.extensions = extensions
        self.clock = clock
    }

    /// Obtains a token. Must be called on `loop`, where `completion` also runs.
    func obtainToken(on loop: any EventLoop, completion: @escaping (Result<String, SecurityError>) -> Void) {
        switch origin {
        case .fixed(let token): completion(.success(token))
        case .file(let path, let files):
            completion(Result { () throws(SecurityError) in try TokenSource.read(path, files: files) })
        case .issuer(let request):
            let now = clock.now
            let (cached, shouldFetch) = state.withLock { state -> (String?, Bool) in
                if let token = state.token, now < state.renewsAt { return (token, false) }
                state.waiting.append(Confined(completion, to: loop))
                defer { state.isFetching = true }
                return (nil, !state.isFetching)
            }
            if let cached { completion(.success(cached)) }
            if shouldFetch { request.sendToIssuer { self.finish($0) } }
        }
    }

    private static func read(_ path: String, files: any FileSystem) throws(SecurityError) -> String {
        let tokens: [Substring]
        do throws(FileError) {
            let file = try files.open(path, mode: .read)
            let size = try file.size()
            guard size <= maxFileSize else { throw FileError(.other, operation: "read", path: path) }
            tokens = try file.read(at: 0, count: size).string.split(whereSeparator: \.isWhitespace)
        } catch {
            throw SecurityError("cannot read the token file: \(error)")
        }
        guard tokens.count == 1 else { throw SecurityError("\(path) must contain exactly one token") }
        return String(tokens[0])
    }

    private func finish(_ result: Result<ByteSlice, SecurityError>) {
        let now = clock.now
        let response = result.flatMap { text in
            Result { () throws(SecurityError) in try TokenSource.parseResponse(text, at: clock.wallClock) }
        }
        let (waiting, token) = state.withLock { state in
            defer {
                state.waiting = []
                state.isFetching = false
            }
            if case .success(let (token, lifetime)) = response {
                state.token = token
                state.renewsAt = now + lifetime * TokenSource.renewalFraction
                state.expiresAt = now + lifetime
            }
            return (state.waiting, now < state.expiresAt ? state.token : nil)
        }
        // If the issuer is unavailable, use the previous token while it is still valid.
        let found = response.map(\.token).flatMapError { error in token.map { .success($0) } ?? .failure(error) }
        for waiter in waiting { waiter.confinement.post { waiter.value(found) } }
    }

    /// Parses a token endpoint response (RFC 6749, 5.1).
    package static func parseResponse(_ text: ByteSlice, at now: Timestamp) throws(SecurityError) -> (
        token: String, life: Duration
    ) {
        guard let value = try? JsonReader.read(text), let found = value["access_token"] ?? value["id_token"],
            case .string(let token) = found, !token.isEmpty,
            token.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7f })
        else { throw SecurityError("the issuer sent no access_token") }
        if case .number(let text) = value["expires_in"], let seconds = Double(text), seconds >= 0, seconds < 1e9 {
            return (token, .milliseconds(Int64(seconds * 1000)))
        }
        // Without "expires_in", use the token's "exp" claim. If both are missing, the next authentication requests a
        // new token.
        let expiresAt = try (try? JsonWebToken(token))?.time("exp")
        return (token, .milliseconds(max(0, (expiresAt ?? now).milliseconds - now.milliseconds)))
    }
}

extension WebRequest {
    /// Builds a client credentials token request. `urlEncode` URL-encodes the ID and secret, as RFC 6749, 2.3.1
    /// specifies.
    package func tokenRequest(client id: String, secret: String, scope: String?, urlEncode: Bool = false) -> WebRequest
    {
        var request = self
        let account = [id, secret].map { urlEncode ? WebRequest.escaped($0) : $0 }.joined(separator: ":")
        request.header = "Authorization: Basic \(Base64.encode(Array(account.utf8)))"
        request.form = "grant_type=client_credentials" + (scope.map { "&scope=\(WebRequest.escaped($0))" } ?? "")
        return request
    }

    private static func escaped(_ text: String) -> String {
        text.utf8.map { byte in
            let character = Character(Unicode.Scalar(byte))
            guard byte >= 0x80 || !(character.isLetter || character.isNumber || "-._~".contains(character)) else {
                return String(character)
            }
            return "%" + (byte < 16 ? "0" : "") + String(byte, radix: 16, uppercase: true)
        }.joined()
    }
}

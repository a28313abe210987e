// The tokens by which this process logs in at others (OAUTHBEARER): one that is given, one in a file, or those of an issuer, which are
// asked for with the id and the secret of a client (RFC 6749, 4.4) and again before they end.
//
// Any thread may call.

package import Basics
package import Bytes
package import Environment
import Synchronization
package import Web

package final class TokenSource: Sendable {
    package enum Origin: Sendable {
        case fixed(String)
        /// The file is read for each login, since others write new tokens into it.
        case file(String, any FileSystem)
        case issuer(WebRequest)
    }

    private struct State: Sendable {
        var token: String?
        /// After this time another token is asked for. The former one counts until `endsAt`.
        var renewsAt = Instant.distantFuture
        var endsAt = Instant.distantFuture
        var isFetching = false
        var waiting: [Confined<(Result<String, SecurityError>) -> Void>] = []
    }

    /// The part of a token's life after which another one is asked for.
    private static let renewalPart = 0.8
    private static let fileSizeMax = 64 << 10

    private let origin: Origin
    /// What the first message of a login has beside the token.
    let extensions: [String: String]
    private let clock: any Clock
    private let state = Mutex(State())

    package init(_ origin: Origin, extensions: [String: String] = [:], clock: any Clock) {
        self.origin = origin
        self.extensions = extensions
        self.clock = clock
    }

    /// Finds a token. `completion` runs inside `loop`, the calling one.
    func find(on loop: any EventLoop, _ completion: @escaping (Result<String, SecurityError>) -> Void) {
        switch origin {
        case .fixed(let token): completion(.success(token))
        case .file(let path, let files): completion(Result { () throws(SecurityError) in try TokenSource.read(path, files) })
        case .issuer(let request):
            let now = clock.now
            let (known, begins) = state.withLock { state -> (String?, Bool) in
                if let token = state.token, now < state.renewsAt { return (token, false) }
                state.waiting.append(Confined(completion, to: loop))
                defer { state.isFetching = true }
                return (nil, !state.isFetching)
            }
            if let known { completion(.success(known)) }
            if begins { request.ask { self.finish($0) } }
        }
    }

    private static func read(_ path: String, _ files: any FileSystem) throws(SecurityError) -> String {
        let words: [Substring]
        do throws(FileError) {
            let file = try files.open(path, .read)
            let size = try file.size()
            guard size <= fileSizeMax else { throw FileError(.other, "read", path: path) }
            words = try file.read(at: 0, count: size).string.split(whereSeparator: \.isWhitespace)
        } catch {
            throw SecurityError("the token: \(error)")
        }
        guard words.count == 1 else { throw SecurityError("\(path) has no token; expected one and nothing else") }
        return String(words[0])
    }

    private func finish(_ result: Result<ByteSlice, SecurityError>) {
        let now = clock.now
        let response = result.flatMap { text in
            Result { () throws(SecurityError) in try TokenSource.response(text, at: clock.wallClock) }
        }
        let (waiting, token) = state.withLock { state in
            defer { (state.waiting, state.isFetching) = ([], false) }
            if case .success(let (token, life)) = response {
                state.token = token
                (state.renewsAt, state.endsAt) = (now + life * TokenSource.renewalPart, now + life)
            }
            return (state.waiting, now < state.endsAt ? state.token : nil)
        }
        // While the former token counts, an issuer that does not respond keeps nobody out.
        let found = response.map(\.token).flatMapError { error in token.map { .success($0) } ?? .failure(error) }
        for waiter in waiting { waiter.confinement.post { waiter.value(found) } }
    }

    /// Reads the response of an issuer (RFC 6749, 5.1).
    package static func response(_ text: ByteSlice, at now: Timestamp) throws(SecurityError) -> (token: String, life: Duration) {
        guard let value = try? JsonReader.read(text), let found = value["access_token"] ?? value["id_token"],
            case .string(let bytes) = found, let token = String(validating: bytes, as: UTF8.self), !token.isEmpty,
            token.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7f })
        else { throw SecurityError("the issuer sent no access_token") }
        if case .number(let text) = value["expires_in"], let seconds = Double(text), seconds >= 0, seconds < 1e9 {
            return (token, .milliseconds(Int64(seconds * 1000)))
        }
        // Without a word about its end, the token itself may have one. Else the next login asks again.
        let end = try (try? JsonWebToken(token))?.time("exp")
        return (token, .milliseconds(max(0, (end ?? now).milliseconds - now.milliseconds)))
    }
}

extension WebRequest {
    /// A request for a token, in the name of the client `id`. `isEncoded` tells that the issuer decodes the id and the secret, as
    /// RFC 6749, 2.3.1 asks it to.
    package func forToken(client id: String, secret: String, scope: String?, isEncoded: Bool = false) -> WebRequest {
        var request = self
        let account = [id, secret].map { isEncoded ? WebRequest.escaped($0) : $0 }.joined(separator: ":")
        request.header = "Authorization: Basic \(Base64.encode(Array(account.utf8)))"
        request.form = "grant_type=client_credentials" + (scope.map { "&scope=\(WebRequest.escaped($0))" } ?? "")
        return request
    }

    private static func escaped(_ text: String) -> String {
        text.utf8.map { byte in
            let letter = Character(Unicode.Scalar(byte))
            guard byte >= 0x80 || !(letter.isLetter || letter.isNumber || "-._~".contains(letter)) else { return String(letter) }
            return "%" + (byte < 16 ? "0" : "") + String(byte, radix: 16, uppercase: true)
        }.joined()
    }
}

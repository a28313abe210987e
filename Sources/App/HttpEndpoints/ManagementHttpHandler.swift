// The HTTP layer of the RabbitMQ management API: request authentication and response headers. The Amqp module
// implements the endpoints.

import Amqp
import Basics
import Bytes
import Console
import Environment
import HttpServerIO

enum ManagementHttpHandler {
    private static let prefix = "/api/"
    /// Slows down password guessing.
    private static let rejectionDelay = Duration.milliseconds(200)

    /// An import of many queues takes minutes.
    static var limits: HttpLimits {
        var limits = HttpLimits()
        limits.maxBodyBytes = 4 << 20
        limits.responseTimeout = .seconds(600)
        return limits
    }

    static func serves(_ path: String) -> Bool { path.hasPrefix(prefix) }

    /// `namesThisNode`: by its Host header. A page of another site can reach the loopback address, but not under that
    /// name.
    static func handle(_ exchange: HttpExchange, server: AmqpServer?, namesThisNode: Bool) {
        let request = exchange.request
        guard let server else {
            return exchange.respond(response(ManagementError.unavailable("the node starts: try again").response))
        }
        // CSRF protection: browsers attach cached credentials to forms from any site.
        guard request.method == .get || request.method == .head || isSameOrigin(request.headers) else {
            return exchange.respond(
                response(ManagementError.refused("another web site has sent this request").response))
        }
        guard let (user, password) = credentials(request.headers["authorization"]) else {
            return exchange.respond(rejection)
        }
        let method = request.method == .head ? "GET" : "\(request.method)".uppercased()
        var call = ManagementRequest(
            method: method, target: "\(request.path.dropFirst(prefix.count))?\(request.query)", body: request.body)
        call.reason = request.headers["x-reason"]
        let isLocal = isLocal(request, namesThisNode: namesThisNode)
        let waiting = Confined(exchange, to: exchange.server)
        server.authenticate(user, password: password, from: request.peer, isLocal: isLocal) { [call] caller in
            guard let caller else {
                return waiting.confinement.post { waiting.value.respond(after: rejectionDelay) { rejection } }
            }
            server.manage(call, by: caller) { result in
                let made = response(result)
                waiting.confinement.post { waiting.value.respond(made) }
            }
        }
    }

    /// The account of a console user, who has sent the login form `login`. The console has already checked its Host
    /// header.
    static func account(
        user: String, password: String, login: HttpRequest, server: @escaping @Sendable () -> AmqpServer?
    )
        -> ManagementAccount.Send
    {
        let peer = login.peer
        let isLocal = isLocal(login, namesThisNode: true)
        return { method, target, body, completion in
            let respond: @Sendable (ManagementResponse) -> Void = { completion(($0.status, $0.body)) }
            guard let server = server() else {
                return respond(ManagementError.unavailable("the node is starting; try again").response)
            }
            let request = ManagementRequest(method: method, target: target, body: ByteSlice(Array(body.utf8)))
            server.authenticate(Array(user.utf8), password: Array(password.utf8), from: peer, isLocal: isLocal) {
                caller in
                guard let caller else { return respond(ManagementError.refused("Not_Authorized").response) }
                server.manage(request, by: caller, completion: respond)
            }
        }
    }

    private static func isLocal(_ request: HttpRequest, namesThisNode: Bool) -> Bool {
        let isForwarded = ["forwarded", "x-forwarded-for", "x-real-ip"].contains { request.headers[$0] != nil }
        return namesThisNode && !isForwarded && HostAddress(request.peer)?.isLoopback ?? false
    }

    private static func isSameOrigin(_ headers: [String: String]) -> Bool {
        if let site = headers["sec-fetch-site"] { return site == "same-origin" || site == "none" }
        return headers["origin"].map { $0.hasSuffix("://\(headers["host"] ?? "")") } ?? true
    }

    private static func credentials(_ header: String?) -> (user: [UInt8], password: [UInt8])? {
        guard let words = header?.split(separator: " "), words.count == 2, words[0].lowercased() == "basic",
            let pair = Base64.decode(Array(words[1].utf8)), let colon = pair.firstIndex(of: UInt8(ascii: ":"))
        else { return nil }
        return (Array(pair[..<colon]), Array(pair[(colon + 1)...]))
    }

    private static var rejection: HttpResponse {
        var made = response(ManagementError.refused("Not_Authorized").response)
        made.headers.append(("WWW-Authenticate", "Basic realm=\"Martlet\""))
        return made
    }

    private static func response(_ result: ManagementResponse) -> HttpResponse {
        let headers = [
            ("Content-Type", "application/json"), ("Cache-Control", "no-store"), ("X-Content-Type-Options", "nosniff"),
        ]
        return HttpResponse(
            status: result.status, headers: headers + (result.location.map { [("Location", $0)] } ?? []),
            body: ByteSlice(result.body))
    }
}

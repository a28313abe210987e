// The HTTP layer of the RabbitMQ management API: request authentication and response headers. The Amqp module
// implements the endpoints.

import Basics
import Bytes
import Console
import Environment
import HttpServerIO
import QueueEngine
import QueueManagement

enum ManagementHttpHandler {
    private static let prefix = "/api/"
    /// Slows down password guessing.
    private static let rejectionDelay = Duration.milliseconds(200)

    /// The response timeout is long because importing many queues takes minutes.
    static var limits: HttpLimits {
        var limits = HttpLimits()
        limits.maxBodyBytes = 4 << 20
        limits.responseTimeout = .seconds(600)
        return limits
    }

    static func serves(_ path: String) -> Bool { path.hasPrefix(prefix) }

    /// Authenticates and executes a request. If the Host header does not identify this node, the request is still
    /// served but is not treated as local, because a page on another site can reach the loopback address through DNS
    /// rebinding.
    static func handle(_ exchange: HttpExchange, server: QueueService?, hosts: HostHeaderAllowlist) {
        let request = exchange.request
        guard let server else {
            return exchange.respond(response(ManagementError.unavailable("the node is starting; try again").response))
        }
        // CSRF protection: browsers attach cached credentials to forms from any site.
        guard request.method == .get || request.method == .head || request.isSameOrigin ?? true else {
            return exchange.respond(
                response(ManagementError.unauthorized("cross-site requests are not allowed").response))
        }
        guard let (user, password) = credentials(request.headers["authorization"]) else {
            return exchange.respond(unauthorizedResponse)
        }
        let method = request.method == .head ? "GET" : "\(request.method)".uppercased()
        var call = ManagementRequest(
            method: method, target: "\(request.path.dropFirst(prefix.count))?\(request.query)", body: request.body)
        call.reason = request.headers["x-reason"]
        let isLocal = isLocal(request, hosts: hosts)
        let confinedExchange = Confined(exchange, to: exchange.server)
        server.authenticate(user, password: password, from: request.peer, isLocal: isLocal) { [call] caller in
            guard let caller else {
                return confinedExchange.confinement.post {
                    confinedExchange.value.respond(after: rejectionDelay) { unauthorizedResponse }
                }
            }
            server.manage(call, by: caller) { result in
                let httpResponse = response(result)
                confinedExchange.confinement.post { confinedExchange.value.respond(httpResponse) }
            }
        }
    }

    /// Returns a function that sends management requests as a console user. `login` is the user's login request.
    static func account(
        user: String, password: String, login: HttpRequest, hosts: HostHeaderAllowlist,
        server: @escaping @Sendable () -> QueueService?
    )
        -> ManagementAccount.Send
    {
        let peer = login.peer
        let isLocal = isLocal(login, hosts: hosts)
        return { method, target, body, completion in
            let respond: @Sendable (ManagementResponse) -> Void = { completion(($0.status, $0.body)) }
            guard let server = server() else {
                return respond(ManagementError.unavailable("the node is starting; try again").response)
            }
            let request = ManagementRequest(method: method, target: target, body: ByteSlice(Array(body.utf8)))
            server.authenticate(Array(user.utf8), password: Array(password.utf8), from: peer, isLocal: isLocal) {
                caller in
                guard let caller else { return respond(ManagementError.unauthorized("Not_Authorized").response) }
                server.manage(request, by: caller, completion: respond)
            }
        }
    }

    /// Whether the request comes directly from this machine, which loopback-only users such as `guest` require.
    private static func isLocal(_ request: HttpRequest, hosts: HostHeaderAllowlist) -> Bool {
        let isForwarded = request.headers.keys.contains {
            $0.hasPrefix("x-forwarded-") || ["forwarded", "via", "x-real-ip"].contains($0)
        }
        return hosts.namesThisNode(request.headers["host"]) && !isForwarded
            && HostAddress(request.peer)?.isLoopback ?? false
    }

    private static func credentials(_ header: String?) -> (user: [UInt8], password: [UInt8])? {
        guard let tokens = header?.split(separator: " "), tokens.count == 2, tokens[0].lowercased() == "basic",
            let pair = Base64.decode(Array(tokens[1].utf8)), let colon = pair.firstIndex(of: UInt8(ascii: ":"))
        else { return nil }
        return (Array(pair[..<colon]), Array(pair[(colon + 1)...]))
    }

    private static var unauthorizedResponse: HttpResponse {
        var httpResponse = response(ManagementError.unauthorized("Not_Authorized").response)
        // Some clients, such as the Nagios plugins, send their password only for this realm.
        httpResponse.headers.append(("WWW-Authenticate", "Basic realm=\"RabbitMQ Management\""))
        return httpResponse
    }

    private static func response(_ result: ManagementResponse) -> HttpResponse {
        let headers = [
            ("Content-Type", "application/json"), ("Cache-Control", "no-store"), ("X-Content-Type-Options", "nosniff"),
        ]
        return HttpResponse(
            status: result.status, headers: headers + (result.location.map { [("Location", $0)] } ?? []),
            chunks: result.chunks, reservation: result.memory)
    }
}

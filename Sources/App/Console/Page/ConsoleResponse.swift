// Builds responses with security headers that forbid foreign scripts and resources, framing and (by default) caching.

import Bytes
import HttpServerIO

enum ConsoleResponse {
    /// `same-origin` hides page URLs from other sites. `no-referrer` would also suppress the Origin of form posts,
    /// which `ConsoleGuard` needs.
    private static let referrerPolicy = "same-origin"

    private static let contentSecurityPolicy =
        """
        default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; \
        form-action 'self'; frame-ancestors 'none'; base-uri 'none'
        """

    static func make(_ status: Int, type: String, body: ByteSlice, extraHeaders: [(String, String)] = [])
        -> HttpResponse
    {
        let headers = [
            ("Content-Type", type), ("Content-Security-Policy", contentSecurityPolicy),
            ("X-Content-Type-Options", "nosniff"), ("X-Frame-Options", "DENY"), ("Referrer-Policy", referrerPolicy),
        ]
        let caching = extraHeaders.contains { $0.0 == "Cache-Control" } ? [] : [("Cache-Control", "no-store")]
        return HttpResponse(
            status: status, headers: (headers + caching + extraHeaders).map { (name: $0.0, value: $0.1) }, body: body)
    }

    static func html(_ html: Html, status: Int = 200, extraHeaders: [(String, String)] = []) -> HttpResponse {
        make(status, type: "text/html; charset=utf-8", body: ByteSlice(html.text.utf8), extraHeaders: extraHeaders)
    }

    /// `url` is relative to the request URL, so that the console works behind a proxy under any path.
    static func redirect(_ url: String, extraHeaders: [(String, String)] = []) -> HttpResponse {
        make(
            303, type: "text/plain; charset=utf-8", body: ByteSlice("\(url)\n".utf8),
            extraHeaders: [("Location", url)] + extraHeaders)
    }

    /// A plain-text error response.
    static func plain(_ problem: PageError) -> HttpResponse {
        make(problem.status, type: "text/plain; charset=utf-8", body: ByteSlice((problem.text + "\n").utf8))
    }

    /// A page explaining why the console is unavailable. It refreshes automatically while the node is starting.
    static func unavailable(_ unavailable: ConsoleUnavailable) -> HttpResponse {
        let body: Html = "<div class=\"alone\"><h1>Console unavailable</h1><p>\(unavailable.reason)</p></div>"
        let page = Page(title: "Console", body: body)
        return html(
            Layout.document(page, for: nil), status: 503, extraHeaders: unavailable.isStarting ? [("Refresh", "2")] : []
        )
    }
}

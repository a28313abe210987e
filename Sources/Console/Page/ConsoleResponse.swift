// Responses with the headers that protect their readers: a page runs no script but the console's own, loads nothing from
// elsewhere, stands in no other page, and stays in no cache.

import Bytes
import Http

enum ConsoleResponse {
    /// With `same-origin` no other site learns the addresses of pages. With `no-referrer` browsers would name no origin for a form, which
    /// `ConsoleGuard` needs.
    private static let referrers = "same-origin"

    private static let policy =
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; form-action 'self';"
        + " frame-ancestors 'none'; base-uri 'none'"

    static func make(_ status: Int, _ type: String, _ body: ByteSlice, _ more: [(String, String)] = []) -> HttpResponse {
        let headers = [
            ("Content-Type", type), ("Content-Security-Policy", policy), ("X-Content-Type-Options", "nosniff"),
            ("X-Frame-Options", "DENY"), ("Referrer-Policy", referrers),
        ]
        let caching = more.contains { $0.0 == "Cache-Control" } ? [] : [("Cache-Control", "no-store")]
        return HttpResponse(status: status, headers: (headers + caching + more).map { (name: $0.0, value: $0.1) }, body: body)
    }

    static func html(_ html: Html, status: Int = 200, _ more: [(String, String)] = []) -> HttpResponse {
        make(status, "text/html; charset=utf-8", ByteSlice(html.text.utf8), more)
    }

    /// `address` is relative to the requested one, so that the console works behind a proxy under any path.
    static func redirect(_ address: String, _ more: [(String, String)] = []) -> HttpResponse {
        make(303, "text/plain; charset=utf-8", ByteSlice("\(address)\n".utf8), [("Location", address)] + more)
    }

    /// A text without a page around it.
    static func plain(_ problem: Problem) -> HttpResponse {
        make(problem.status, "text/plain; charset=utf-8", ByteSlice((problem.text + "\n").utf8))
    }

    /// A page that says why there is no console. The browser loads it again while the node starts.
    static func closed(_ closed: ConsoleClosed) -> HttpResponse {
        let body: Html = "<div class=\"alone\"><h1>No console here</h1><p>\(closed.reason)</p></div>"
        let page = Page(title: "Console", body: body)
        return html(Layout.document(page, for: nil), status: 503, closed.isStarting ? [("Refresh", "2")] : [])
    }
}

// CSRF protection. A state-changing request must come from a console page, as shown by its origin headers (checked
// here) and its form token (checked by `ConsoleRequestHandler`).

import HttpServerIO

enum ConsoleGuard {
    /// Returns the reason to reject a request, or nil if it is allowed.
    static func rejection(of request: HttpRequest) -> PageError? {
        switch request.method {
        case .get, .head: nil
        case .post:
            isSameOrigin(request.headers)
                ? nil : PageError("This form was submitted from another website. Nothing was changed.", status: 403)
        case .put, .delete, .other: PageError("Only GET, HEAD and POST are allowed.", status: 405)
        }
    }

    /// Since 2023, browsers send Sec-Fetch-Site over HTTPS and to localhost. For plain HTTP to a remote host, fall back
    /// to Origin.
    private static func isSameOrigin(_ headers: [String: String]) -> Bool {
        if let site = headers["sec-fetch-site"] { return site == "same-origin" || site == "none" }
        guard let origin = headers["origin"], let scheme = origin.firstRange(of: "://") else { return false }
        return origin[scheme.upperBound...] == headers["host"] ?? ""
    }
}

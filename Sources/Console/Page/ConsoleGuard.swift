// Which requests reach the console. A browser sends requests for any web site that its user looks at, so each that changes
// something must come from a page of the console itself: by what the browser says of its origin, and by a token that only such a
// page has.

import Http

enum ConsoleGuard {
    /// Returns why a request must not be handled, nil if it may be.
    static func rejection(of request: HttpRequest) -> Problem? {
        switch request.method {
        case .get, .head: nil
        case .post:
            isFromHere(request.headers) ? nil : Problem("This form was sent by another web site. Nothing was changed.", status: 403)
        case .put, .delete, .other: Problem("Only GET, HEAD and POST.", status: 405)
        }
    }

    /// By HTTPS, and on the machine of the node, browsers say since 2023 whether a request comes from the same site. By plain HTTP from
    /// other machines they name the origin.
    private static func isFromHere(_ headers: [String: String]) -> Bool {
        if let site = headers["sec-fetch-site"] { return site == "same-origin" || site == "none" }
        guard let origin = headers["origin"], let scheme = origin.firstRange(of: "://") else { return false }
        return origin[scheme.upperBound...] == headers["host"] ?? ""
    }
}

// One request on a thread of the console: finds out who asks, lets people log in and out, and calls the screen.

import AdminClient
import Basics
import Bytes
import Client
import Environment
import Http
import WireProtocol

struct ConsoleSession {
    let people: People
    let activity: Activity

    /// Returns the response, and the time after which it may be sent.
    func respond(to request: HttpRequest, screen: String) -> (HttpResponse, Duration) {
        let session = session(in: request.headers["cookie"])
        let form = request.method == .post ? Query(request.body.string) : nil
        if screen == "login", let form { return logIn(form, request) }
        let person: Person?
        do {
            person = try people.person(session: session)
        } catch {
            return (ConsoleResponse.plain(Problem("Your login cannot be checked: \(error)", status: 503)), .zero)
        }
        guard let person else { return (loginNeeded(screen, request), .zero) }
        if let form, form.exact("token") != person.formToken {
            return (
                ConsoleResponse.plain(Problem("This form is too old. Open its page again. Nothing was changed.", status: 403)),
                .zero
            )
        }
        if screen == "login" { return (ConsoleResponse.redirect("./"), .zero) }
        if screen == "logout", form != nil {
            if let session { people.logOut(session) }
            return (ConsoleResponse.redirect("login", [setCookie("", request)]), .zero)
        }
        return (show(Visit(person: person, activity: activity, screen: screen, query: Query(request.query), form: form)), .zero)
    }

    private func show(_ visit: Visit) -> HttpResponse {
        do {
            switch try Screens.reply(to: visit) {
            case .page(let page): return ConsoleResponse.html(Layout.document(page, for: visit.person), status: page.status)
            case .part(let html): return ConsoleResponse.html(html)
            case .redirect(let address): return ConsoleResponse.redirect(address)
            case .file(let name, let type, let content):
                return ConsoleResponse.make(200, type, content, [("Content-Disposition", "attachment; filename=\"\(name)\"")])
            }
        } catch {
            let (status, text) = ConsoleSession.explain(error)
            let title = status == 404 ? "Not found" : status == 403 ? "Not allowed" : "That did not work"
            let body: Html = """
                <h1>\(title)</h1>
                \(Layout.note(.bad, "\(text)"))
                <p><a href="./">Overview</a></p>
                """
            return ConsoleResponse.html(
                Layout.document(Page(title: title, body: body), for: visit.person), status: status)
        }
    }

    /// The status and the text for a person.
    private static func explain(_ error: any Error) -> (Int, String) {
        switch error {
        case let problem as Problem: return (problem.status, problem.text)
        case let error as ClientError:
            guard case .refused(let code, _) = error else { return (502, "\(error)") }
            guard !error.isMissingRight else { return (403, "You are not allowed to do that. \(error)") }
            switch code {
            case .unknownTopicOrPartition, .unknownTopicId, .groupIdNotFound, .transactionalIdNotFound: return (404, "\(error)")
            default: return (400, "\(error)")
            }
        default: return (500, "\(error)")
        }
    }

    // MARK: Logins

    private func loginNeeded(_ screen: String, _ request: HttpRequest) -> HttpResponse {
        // A browser leaves out the cookie after a link on another site. The page that it fetches by itself then has it.
        if request.headers["sec-fetch-site"] == "cross-site", request.method != .post {
            return ConsoleResponse.html(Layout.document(Page(title: "Console", body: ""), for: nil), [("Refresh", "0")])
        }
        guard request.method != .post else {
            return ConsoleResponse.plain(Problem("You are not logged in any more. Nothing was changed.", status: 403))
        }
        let wanted = screen + (request.query.isEmpty ? "" : "?\(request.query)")
        if screen == "login" { return LoginForm.response(next: Query(request.query)["next"]) }
        return ConsoleResponse.redirect("login" + (wanted.isEmpty ? "" : "?next=\(Query.encoded(wanted))"))
    }

    private func logIn(_ form: Query, _ request: HttpRequest) -> (HttpResponse, Duration) {
        guard !people.hasTooManyRejections else {
            let text = "Too many logins were refused just now. Wait a few seconds, and try again."
            return (ConsoleResponse.plain(Problem(text, status: 429)), .zero)
        }
        switch people.logIn(form["user"], form.exact("password"), request: request) {
        case .success(let session):
            return (ConsoleResponse.redirect(LoginForm.address(after: form["next"]), [setCookie(session, request)]), .zero)
        case .failure(let rejection):
            return (
                LoginForm.response(next: form["next"], user: form["user"], rejection: rejection.text),
                people.delayAfterRejection(from: request.peer)
            )
        }
    }

    // MARK: Cookies

    private func session(in header: String?) -> String? {
        let prefix = people.cookieName + "="
        let pairs = (header ?? "").split(separator: ";").map { String($0).trimmed }
        return pairs.first { $0.hasPrefix(prefix) }.map { String($0.dropFirst(prefix.count)) }
    }

    /// The browser sends the cookie to this folder alone, and never for another site. A proxy says whether people come by HTTPS.
    private func setCookie(_ session: String, _ request: HttpRequest) -> (String, String) {
        let isSecure = request.headers["x-forwarded-proto"]?.lowercased() == "https"
        let end = session.isEmpty ? "; Max-Age=0" : ""
        return ("Set-Cookie", "\(people.cookieName)=\(session); HttpOnly; SameSite=Strict\(isSecure ? "; Secure" : "")\(end)")
    }
}

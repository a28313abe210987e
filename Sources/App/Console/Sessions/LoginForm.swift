// The login page.

import HttpServerIO

enum LoginForm {
    static func response(next: String, user: String = "", rejection: String? = nil) -> HttpResponse {
        let (nameFocus, passwordFocus): (Html, Html) = user.isEmpty ? (" autofocus", .none) : (.none, " autofocus")
        let body: Html = """
            <div class="alone">
            <h1>Martlet</h1>
            \(rejection.map { Layout.note(.bad, content: "\($0)") } ?? .none)
            <form method="post" action="login" class="stacked">
            <input type="hidden" name="next" value="\(next)">
            <label for="user">Username</label>
            <input id="user" name="user" value="\(user)" autocomplete="username" autocapitalize="none" spellcheck="false" required\(nameFocus)>
            <label for="password">Password</label>
            <input id="password" name="password" type="password" autocomplete="current-password" required\(passwordFocus)>
            <button>Log in</button>
            </form>
            <p class="hint">Use the same credentials that you use to connect a client to this cluster.</p>
            </div>
            """
        return ConsoleResponse.html(
            Layout.document(Page(title: "Log in", body: body), for: nil), status: rejection == nil ? 200 : 403)
    }

    /// The post-login redirect target, restricted to console pages to prevent open redirects.
    static func redirectUrl(after next: String) -> String {
        let pageName = next.prefix { $0 != "?" }
        let isConsolePage =
            !pageName.isEmpty
            && pageName.utf8.allSatisfy {
                $0 >= UInt8(ascii: "a") && $0 <= UInt8(ascii: "z") || $0 == UInt8(ascii: "-")
            }
        return isConsolePage && next.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7f }) ? next : "./"
    }
}

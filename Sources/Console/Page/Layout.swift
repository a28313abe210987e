// What all pages have in common: the head, the menu, notes, and the pieces from which screens are built.

import Basics
import Client

enum Layout {
    static func document(_ page: Page, for person: Person?) -> Html {
        """
        <!doctype html>
        <html lang="en">
        <head>
        <meta charset="utf-8">
        <meta name="viewport" content="width=device-width, initial-scale=1">
        <title>\(page.title) · Martlet</title>
        <link rel="icon" href="icon.svg">
        <link rel="stylesheet" href="console.css?\(Assets.version)">
        <script src="console.js?\(Assets.version)" defer></script>
        </head>
        <body>
        <a class="skip" href="#main">Skip to the content</a>
        \(person.map { header(page, $0) } ?? .none)
        <main id="main"\(page.isLive ? " data-live" : Html.none)>
        \(page.body)
        </main>
        </body>
        </html>
        """
    }

    private static func header(_ page: Page, _ person: Person) -> Html {
        let sections: [Page.Section] = person.hasKafkaAccess ? Page.Section.allCases : [.queues]
        let links = sections.map { menuItem($0.rawValue, "\($0.address)", isCurrent: $0 == page.section) }
        let user: Html =
            person.name.map { name in
                "<div class=\"user\"><span>\(name)</span>\(ActionButton(title: "Log out", address: "logout").html(for: person))</div>"
            } ?? .none
        return """
            <header>
            <a class="brand" href="./">Martlet</a>
            <nav aria-label="Console"><ul>\(links)</ul></nav>
            \(user)
            </header>
            """
    }

    /// What every form needs that changes something.
    static func token(_ person: Person) -> Html { "<input type=\"hidden\" name=\"token\" value=\"\(person.formToken)\">" }

    static func menuItem(_ title: String, _ address: Html, isCurrent: Bool) -> Html {
        "<li><a href=\"\(address)\"\(isCurrent ? " aria-current=\"page\"" : Html.none)>\(title)</a></li>"
    }

    // MARK: Pieces of screens

    enum Tone: String {
        case good, note, warning, bad
    }

    /// A short paragraph that stands out.
    static func note(_ tone: Tone, _ content: Html) -> Html {
        "<p class=\"box \(tone.rawValue)\"\(tone == .bad ? " role=\"alert\"" : Html.none)>\(content)</p>"
    }

    /// A word with a colour, which says the same as the word.
    static func mark(_ tone: Tone, _ text: String) -> Html { "<span class=\"mark \(tone.rawValue)\">\(text)</span>" }

    /// Pairs of a name and a value.
    static func facts(_ pairs: [(name: String, value: Html)]) -> Html {
        "<dl class=\"facts\">\(pairs.map { "<div><dt>\($0.name)</dt><dd>\($0.value)</dd></div>" as Html })</dl>"
    }

    /// A way back to the pages above this one.
    static func path(_ steps: (text: String, address: String)...) -> Html {
        let links = steps.map { "<a href=\"\($0.address)\">\($0.text)</a> <span aria-hidden=\"true\">›</span> " as Html }
        return "<p class=\"path\">\(links)</p>"
    }

    /// The words as a line of a shell.
    static func line(_ words: [String]) -> String { words.map(\.shellWord).joined(separator: " ") }

    /// The commands that do the same, for those who want to repeat it in a shell.
    static func commands(_ lines: [String]...) -> Html {
        let text = lines.map(line).joined(separator: "\n")
        return "<details class=\"command\"><summary>The same in a shell</summary><pre><code>\(text)</code></pre></details>"
    }
}

// What the pages of one topic have in common: its name, and the way to the others.

import AdminClient
import Client

enum TopicHead {
    enum Tab: String, CaseIterable {
        case records = "Records"
        case partitions = "Partitions"
        case groups = "Groups"
        case delayed = "Delayed"
        case settings = "Settings"
        case produce = "Produce"
        /// Only for a topic that has some.
        case deadLetters = "Dead letters"

        var screen: String {
            switch self {
            case .records: "topic"
            case .deadLetters: "dead-letters"
            default: "topic-\(rawValue.lowercased())"
            }
        }
    }

    static func html(_ topic: TopicInfo, _ tab: Tab?) -> Html {
        let links = Tab.allCases.filter { $0 != .deadLetters || tab == $0 }.map { other -> Html in
            Layout.menuItem(other.rawValue, "\(other.screen)?name=\(query: topic.name)", isCurrent: other == tab)
        }
        return """
            \(Layout.path(("Topics", "topics")))
            <div class="title"><h1>\(topic.name)</h1>\(TopicMarks.html(topic))</div>
            <nav class="tabs" aria-label="Topic"><ul>\(links)</ul></nav>
            """
    }

    /// The page of a tab. If the person lacks the right for its content, that stands below the tabs, so that the way to the others
    /// stays.
    static func page(
        _ topic: TopicInfo, _ tab: Tab?, _ visit: Visit, isLive: Bool = false, _ content: () throws -> Html
    ) throws -> Reply {
        var page = Page(
            title: tab.map { "\(topic.name): \($0.rawValue)" } ?? topic.name, section: .topics, body: .none, isLive: isLive)
        do {
            page.body = "\(html(topic, tab))\(try content())"
        } catch let error as ClientError where error.isMissingRight {
            page.body = "\(html(topic, tab))\(closed(topic, tab, visit.person))"
            page.status = 403
        }
        return .page(page)
    }

    /// Says what the person must not do here, and who can change that.
    private static func closed(_ topic: TopicInfo, _ tab: Tab?, _ person: Person) -> Html {
        let (deed, operation) =
            switch tab {
            case .records, .delayed, .deadLetters: ("read the records of", "read")
            case .settings: ("see the settings of", "describe-configs")
            case .produce: ("write to", "write")
            case .partitions, .groups: ("see this of", "describe")
            case nil: ("delete", "delete")
            }
        let user = person.name ?? "USER"
        return """
            \(Layout.note(.note, "<strong>You may not \(deed) \(topic.name).</strong> Somebody who looks after the cluster can allow it:"))
            <pre><code>\(Layout.line(["martlet", "acl", "add", "--allow", user, "--operation", operation, "--topic", topic.name]))</code></pre>
            """
    }
}

// A request for a page, and the reply to it.

import Bytes

/// A request of somebody who may see pages.
struct Visit {
    let person: Person
    /// What the node has done, for those who may see its metrics.
    let activity: Activity
    /// The last part of the path.
    let screen: String
    let query: Query
    /// The values of a form that was sent to change something; nil otherwise.
    let form: Query?
}

enum Reply {
    case page(Page)
    /// A part of a page, for the script.
    case part(Html)
    /// Another page, by its address relative to this one.
    case redirect(String)
    case file(name: String, type: String, ByteSlice)
}

struct Page {
    var title: String
    var section: Section?
    var body: Html
    var status = 200
    /// Whether the script fetches the page again every few seconds.
    var isLive = false

    /// The parts of the console in the order of its menu.
    enum Section: String, CaseIterable {
        case overview = "Overview"
        case topics = "Topics"
        case queues = "Queues"
        case groups = "Groups"
        case brokers = "Brokers"
        case clients = "Clients"
        case transactions = "Transactions"
        case access = "Access"

        /// The address of the first page.
        var address: String { self == .overview ? "./" : rawValue.lowercased() }
    }
}

/// Why a page cannot be shown or an action was not done, for the person who asked.
struct Problem: Error {
    static let incompleteForm = Problem("This form is not complete. Nothing was changed.")

    var status: Int
    var text: String
    /// The name of the field with the cause; empty if it is none.
    var field: String

    init(_ text: String, status: Int = 400, at field: String = "") {
        self.text = text
        self.status = status
        self.field = field
    }
}

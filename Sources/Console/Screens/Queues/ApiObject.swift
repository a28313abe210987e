// What the management API of AMQP says, in the pieces from which its screens are built.

import AdminClient
import Basics
import Bytes
import Client
import WireProtocol

/// A queue, an exchange, a binding, a message or a client. A field that it lacks is empty.
struct ApiObject {
    let value: JsonValue

    subscript(name: String) -> ApiObject { ApiObject(value: value[name] ?? .null) }

    var items: [ApiObject] { value.items.map(ApiObject.init) }
    var text: String { value.text ?? "" }
    var number: Int { Int(value.integer ?? 0) }
    var isTrue: Bool { if case .bool(true) = value { true } else { false } }

    var count: Html { value.integer.map { "\(Figures.count($0))" } ?? "–" }

    /// For a prefetch, which 0 switches off.
    var limit: Html { number == 0 ? "<span class=\"off\">no limit</span>" : count }

    /// The number of `martlet@1`, as a link.
    var broker: Html {
        guard let id = text.split(separator: "@").last.flatMap({ Int($0) }) else { return "–" }
        return "<a href=\"broker?id=\(id)\" aria-label=\"Broker \(id)\">\(id)</a>"
    }

    /// The fields of an object. Values that are no texts are written as JSON.
    var pairs: [(name: String, text: String)] {
        guard case .object(let fields) = value else { return [] }
        return fields.map { ($0.name, $0.value.text ?? Json($0.value).text) }
    }

    /// The fields of an object, one in a line.
    var lines: Html { pairs.map { "<span class=\"name\">\($0.name)=\($0.text)</span>" }.joined(by: "<br>") }

    func table(_ caption: String, empty: Html) -> Html {
        var table = Table(caption, [.text("Name"), .text("Value")])
        table.empty = empty
        table.rows = pairs.map { ["<span class=\"name\">\($0.name)</span>", "<span class=\"name\">\($0.text)</span>"] }
        return table.html
    }

    func rate(of measure: String) -> Html {
        Double(self["message_stats"]["\(measure)_details"]["rate"].text).map { "\(Figures.rate($0))" } ?? "–"
    }

    /// A word for each of the fields that is true.
    func marks(_ fields: String...) -> [Html] {
        fields.filter { self[$0].isTrue }.map { Layout.mark(.note, $0.replacing("_", with: "-")) }
    }
}

/// A page of a list that the broker has cut.
struct ApiList {
    let items: [ApiObject]
    let count: Int
    private let paging: Paging

    /// `choice` is the API's filter and order; `page` names the value of the visit's address that has the number of the page.
    init(_ path: [String], _ visit: Visit, choice: [(name: String, value: String)] = [], page: String = "page") throws {
        func fetch(_ number: Int) throws -> ApiObject {
            try visit.person.api(.get, path, query: choice + [("page", "\(number)"), ("page_size", "\(Paging.usualSize)")])
        }
        let wanted = max(1, visit.query.number(page) ?? 1)
        let found: ApiObject
        do {
            found = try fetch(wanted)
        } catch let problem as Problem where problem.status == 400 && wanted > 1 {
            // The list has become shorter.
            found = try fetch(max(1, fetch(1)["page_count"].number))
        }
        (items, count) = (found["items"].items, found["filtered_count"].number)
        paging = Paging(count, visit.query, name: page)
    }

    func fill(_ table: inout Table, row: (ApiObject) -> [Html]) { (table.rows, table.paging) = (items.map(row), paging) }
}

extension Person {
    /// What is not there, and what the broker calls wrong, is thrown as a `Problem`.
    @discardableResult
    func api(
        _ method: ManagementCall.Method, _ path: [String], query: [(name: String, value: String)] = [],
        body: [(String, Json)]? = nil
    ) throws -> ApiObject {
        // Without its last part a path would be that of a list.
        guard !path.contains("") else { throw Problem("The address of this page lacks a name.", status: 404) }
        do throws(ClientError) {
            let call = ManagementCall(method, path, query: query, body: body.map(Json.object))
            guard let management else { return ApiObject(value: try manage(call)) }
            return ApiObject(value: try management.account.perform(call))
        } catch {
            guard case .refused(let code, let text) = error, code == .resourceNotFound || code == .invalidRequest else {
                throw error
            }
            throw Problem("The broker says: \(text)", status: code == .resourceNotFound ? 404 : 400)
        }
    }
}

extension Query {
    /// The lines of a field that each have a name and a text.
    func pairs(in field: String) throws -> [(String, Json)] {
        try exact(field).split { $0 == "\n" || $0 == "\r\n" }.map { line in
            guard let equals = line.firstIndex(of: "="), equals > line.startIndex else {
                throw Problem("“\(line)” is no pair: write NAME=VALUE. Nothing was changed.")
            }
            return (String(line[..<equals]), .string(String(line[line.index(after: equals)...])))
        }
    }
}

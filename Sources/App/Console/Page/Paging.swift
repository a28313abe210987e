// Pagination for long lists: the visible range and the previous and next links.

/// The part of a list that a page shows.
struct Paging {
    static let defaultSize = 50

    /// The positions in the list.
    let range: Range<Int>
    private let query: Query
    private let name: String
    private let page: Int
    private let pages: Int

    /// `name` is the query parameter that holds the page number. Each list on a page uses a different one.
    init(_ count: Int, query: Query, name: String = "page", size: Int = defaultSize) {
        self.query = query
        self.name = name
        pages = max(1, (count + size - 1) / size)
        page = min(max(1, query.number(name) ?? 1), pages)
        range = (page - 1) * size..<min(page * size, count)
    }

    /// Links to the previous and next pages.
    var links: Html {
        guard pages > 1 else { return .none }
        return """
            <nav class="paging" aria-label="Pages">\(link(page - 1, text: "Previous")) <span>Page \(page) of \(DisplayFormat.count(pages))</span> \
            \(link(page + 1, text: "Next"))</nav>
            """
    }

    private func link(_ target: Int, text: String) -> Html {
        guard (1...pages).contains(target) else { return "<span class=\"off\">\(text)</span>" }
        return "<a class=\"button quiet\" href=\"?\(query.with((name, "\(target)")).text)\">\(text)</a>"
    }
}

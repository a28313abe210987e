// Pagination for long lists: the visible range and the previous and next links.

/// One page of a list.
struct Paging {
    static let defaultSize = 50

    /// The indices of the items on this page.
    let range: Range<Int>
    private let query: Query
    private let name: String
    private let page: Int
    private let pageCount: Int

    /// `name` is the query parameter that holds the page number. Each list on a page uses a different one.
    init(_ count: Int, query: Query, name: String = "page", size: Int = defaultSize) {
        self.query = query
        self.name = name
        pageCount = max(1, (count + size - 1) / size)
        page = min(max(1, query.number(name) ?? 1), pageCount)
        range = (page - 1) * size..<min(page * size, count)
    }

    /// Links to the previous and next pages.
    var links: Html {
        guard pageCount > 1 else { return .none }
        return """
            <nav class="paging" aria-label="Pages">\(link(page - 1, text: "Previous")) <span>Page \(page) of \(DisplayFormat.count(pageCount))</span> \
            \(link(page + 1, text: "Next"))</nav>
            """
    }

    private func link(_ target: Int, text: String) -> Html {
        guard (1...pageCount).contains(target) else { return "<span class=\"off\">\(text)</span>" }
        return "<a class=\"button quiet\" href=\"?\(query.with((name, "\(target)")).text)\">\(text)</a>"
    }
}

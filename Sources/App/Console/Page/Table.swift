// HTML tables with right-aligned numbers. On narrow screens, each row becomes a block of labeled cells.

struct Table {
    struct Column {
        var title: String
        var isNumber = false
        /// The query that sorts the page by this column, or nil if it is not sortable.
        var sortedBy: Query?
        /// Whether the page is sorted by this column, and in which direction.
        var order: Order?

        enum Order: String {
            case ascending, descending
        }

        static func text(_ title: String) -> Column { Column(title: title) }
        static func number(_ title: String) -> Column { Column(title: title, isNumber: true) }
    }

    /// A hard limit on rendered rows. Use `fill` to paginate lists that may be longer.
    private static let maxRows = 500

    /// A description for screen readers.
    var caption: String
    var columns: [Column]
    var rows: [[Html]] = []
    /// Shown when there are no rows.
    var emptyMessage: Html = "No items."
    /// Set if the rows are one page of a longer list.
    var paging: Paging?

    init(_ caption: String, columns: [Column]) {
        self.caption = caption
        self.columns = columns
    }

    /// Creates a row for each item on the page selected by `query`.
    mutating func fill<Item>(
        _ items: [Item], query: Query, page: String = "page", size: Int = Paging.defaultSize, row: (Item) -> [Html]
    ) {
        let paging = Paging(items.count, query: query, name: page, size: size)
        rows = items[paging.range].map(row)
        self.paging = paging
    }

    var html: Html {
        guard !rows.isEmpty else { return "<p class=\"empty\">\(emptyMessage)</p>" }
        let rest: Html =
            rows.count > Table.maxRows
            ? "<p>Showing the first \(Table.maxRows) of \(DisplayFormat.count(rows.count)).</p>" : .none
        return """
            <div class="scroll"><table>
            <caption>\(caption)</caption>
            <thead><tr>\(columns.map(heading))</tr></thead>
            <tbody>\(rows.prefix(Table.maxRows).map(row))</tbody>
            </table></div>
            \(rest)\(paging?.links ?? .none)
            """
    }

    private func heading(_ column: Column) -> Html {
        let style: Html = column.isNumber ? " class=\"number\"" : .none
        let order: Html = column.order.map { " aria-sort=\"\($0.rawValue)\"" } ?? .none
        let title: Html = column.sortedBy.map { "<a href=\"?\($0.text)\">\(column.title)</a>" } ?? "\(column.title)"
        return "<th scope=\"col\"\(style)\(order)>\(title)</th>"
    }

    private func row(_ cells: [Html]) -> Html {
        let parts = zip(columns, cells).map { column, cell -> Html in
            """
            <td\(column.isNumber ? " class=\"number\"" : Html.none) \
            data-title=\"\(column.title)\"><div>\(cell)</div></td>
            """
        }
        return "<tr>\(parts)</tr>\n"
    }
}

// Applies the management API's query parameters to a list: name filter, sorting, pagination and columns. Thread-safe.

import Patterns

struct ApiListOptions {
    private static let maxPageSize = 500
    private static let maxColumns = 200

    let query: [String: String]

    /// With `hasLists`, `value` is a definitions export, whose lists are only sorted. Any other single object only has
    /// its columns selected.
    func apply(to value: FieldValue, hasLists: Bool) throws -> FieldValue {
        if hasLists, let fields = value.table?.fields {
            let lists = fields.map {
                $0.value.items.isEmpty
                    ? $0 : .init(name: $0.name, value: .list(sorted($0.value.items.compactMap(\.table))))
            }
            return .table(FieldTable(lists))
        }
        guard case .array = value else { return value.table.map { .table(columns(of: $0)) } ?? value }
        let all = value.items.compactMap(\.table)
        let rows = sorted(try filteredByName(all))
        guard query["page"] != nil else { return .list(rows.map(columns)) }
        let parameters = FieldTable(
            ["page", "page_size"].compactMap { key in
                query[key].map { .init(name: ShortString(key.utf8), value: .text($0)) }
            })
        let size = try parameters.number("page_size", else: 100, in: 1...ApiListOptions.maxPageSize)
        let pageCount = (rows.count + size - 1) / size
        let page = try parameters.number("page", else: 1, in: 1...max(1, pageCount))
        let items = rows.dropFirst((page - 1) * size).prefix(size).map(columns)
        return .table([
            "filtered_count": .long(rows.count), "item_count": .long(items.count), "items": .list(items),
            "page": .long(page),
            "page_count": .long(pageCount), "page_size": .long(size), "total_count": .long(all.count),
        ])
    }

    private func filteredByName(_ rows: [FieldTable]) throws -> [FieldTable] {
        guard let nameFilter = query["name"], !nameFilter.isEmpty else { return rows }
        guard query["use_regex"] == "true" else {
            return rows.filter { $0["name"]?.string?.lowercased().contains(nameFilter.lowercased()) ?? false }
        }
        do throws(PatternError) {
            let pattern = try JavaPattern("(?i)" + nameFilter, rejectsSetOperations: false)
            var found: [FieldTable] = []
            for row in rows where try pattern.match(Array((row["name"]?.string ?? "").utf8)) != nil {
                found.append(row)
            }
            return found
        } catch {
            throw ManagementError.badRequest(error.reason)
        }
    }

    private func sorted(_ rows: [FieldTable]) -> [FieldTable] {
        let paths =
            ((query["sort"].map { [$0] } ?? []) + ["vhost", "name", "source", "destination", "routing_key", "user"])
            .map(
                ApiListOptions.path)
        let keyed = rows.map { row in
            let values = paths.map { $0.reduce(FieldValue.table(row)) { $0.table?[$1] ?? .void } }
            return (
                number: values[0].double ?? -1, texts: values.map { $0.shortString?.description ?? $0.displayText },
                row: row
            )
        }
        let ascending = keyed.sorted {
            $0.number != $1.number ? $0.number < $1.number : $0.texts.lexicographicallyPrecedes($1.texts)
        }
        return query["sort_reverse"] == "true" ? ascending.reversed().map(\.row) : ascending.map(\.row)
    }

    /// Splits a dotted path to a nested field.
    private static func path(_ text: some StringProtocol) -> [ShortString] {
        text.split(separator: ".", maxSplits: 8).map { ShortString($0.utf8) }
    }

    private func columns(of row: FieldTable) -> FieldTable {
        guard let text = query["columns"], !text.isEmpty else { return row }
        return ApiListOptions.project(
            text.split(separator: ",", maxSplits: ApiListOptions.maxColumns).map { ApiListOptions.path($0)[...] },
            of: row)
    }

    private static func project(_ paths: [ArraySlice<ShortString>], of table: FieldTable) -> FieldTable {
        FieldTable(
            table.fields.compactMap { field in
                let inner = paths.filter { $0.first == field.name }.map { $0.dropFirst() }
                guard !inner.isEmpty else { return nil }
                guard let object = field.value.table, !inner.contains(where: \.isEmpty) else { return field }
                return FieldTable.Field(name: field.name, value: .table(project(inner, of: object)))
            })
    }
}

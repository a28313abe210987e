// Applies the management API's query parameters to a list: name filter, sorting, pagination and columns. Thread-safe.

import AmqpEncoding
import Patterns
import QueueEngine

struct ApiListOptions {
    private static let maxPageSize = 500
    private static let maxColumns = 200

    /// The value of the field that `sort` names.
    struct SortValue {
        let number: Double
        let text: ShortString
    }

    struct Selection {
        /// The positions of the requested rows, in response order.
        let positions: [Int]
        /// The counts that describe the page, if one was requested.
        var page: FieldTable?
    }

    private let query: [String: String]
    private let sortPath: [ShortString]
    /// Nil for all columns.
    private let columnPaths: [ArraySlice<ShortString>]?

    init(query: [String: String]) {
        self.query = query
        sortPath = ApiListOptions.path(query["sort"] ?? "")
        let columns = query["columns"] ?? ""
        columnPaths =
            columns.isEmpty
            ? nil
            : columns.split(separator: ",", maxSplits: ApiListOptions.maxColumns).map { ApiListOptions.path($0)[...] }
    }

    /// Whether the list is sorted by a field that a `RowKey` does not have.
    var needsRowsToSort: Bool { !["", "name", "vhost"].contains(query["sort"] ?? "") }

    func sortValue(of row: FieldTable) -> SortValue {
        let value = sortPath.reduce(FieldValue.table(row)) { $0.table?[$1] ?? .void }
        return SortValue(number: value.double ?? -1, text: ShortString(value.displayText.utf8))
    }

    /// `sortValues` has one value per key if `needsRowsToSort`, and is empty otherwise.
    func select(_ keys: [RowKey], sortValues: [SortValue]) throws -> Selection {
        let rows = sorted(try filteredByName(keys), keys: keys, values: sortValues)
        guard query["page"] != nil else { return Selection(positions: rows) }
        let parameters = FieldTable(
            ["page", "page_size"].compactMap { key in
                query[key].map { .init(name: ShortString(key.utf8), value: .text($0)) }
            })
        let size = try parameters.number("page_size", else: 100, in: 1...ApiListOptions.maxPageSize)
        let pageCount = (rows.count + size - 1) / size
        let page = try parameters.number("page", else: 1, in: 1...max(1, pageCount))
        return Selection(
            positions: Array(rows.dropFirst((page - 1) * size).prefix(size)),
            page: [
                "filtered_count": .long(rows.count), "page": .long(page), "page_count": .long(pageCount),
                "page_size": .long(size), "total_count": .long(keys.count),
            ])
    }

    private func filteredByName(_ keys: [RowKey]) throws -> [Int] {
        guard let nameFilter = query["name"], !nameFilter.isEmpty else { return Array(keys.indices) }
        guard query["use_regex"] == "true" else {
            let lowercased = nameFilter.lowercased()
            return keys.indices.filter { keys[$0].name.description.lowercased().contains(lowercased) }
        }
        do throws(PatternError) {
            let pattern = try JavaPattern("(?i)" + nameFilter, rejectsSetOperations: false)
            var found: [Int] = []
            for (position, key) in keys.enumerated() where try pattern.match(Array(key.name.description.utf8)) != nil {
                found.append(position)
            }
            return found
        } catch {
            throw ManagementError.badRequest(error.reason)
        }
    }

    private func sorted(_ positions: [Int], keys: [RowKey], values: [SortValue]) -> [Int] {
        func precedes(_ left: ShortString, _ right: ShortString) -> Bool {
            left.bytes.lexicographicallyPrecedes(right.bytes)
        }
        let isByName = query["sort"] == "name"
        let ascending = positions.sorted {
            if !values.isEmpty {
                if values[$0].number != values[$1].number { return values[$0].number < values[$1].number }
                if values[$0].text != values[$1].text { return precedes(values[$0].text, values[$1].text) }
            }
            let left = keys[$0]
            let right = keys[$1]
            if left.name != right.name, isByName || left.vhost == right.vhost { return precedes(left.name, right.name) }
            if left.vhost != right.vhost { return precedes(left.vhost, right.vhost) }
            if left.otherNames == right.otherNames { return left.serial < right.serial }
            return left.otherNames.lexicographicallyPrecedes(right.otherNames, by: precedes)
        }
        return query["sort_reverse"] == "true" ? ascending.reversed() : ascending
    }

    /// Splits a dotted path to a nested field.
    private static func path(_ text: some StringProtocol) -> [ShortString] {
        text.split(separator: ".", maxSplits: 8).map { ShortString($0.utf8) }
    }

    func hasColumn(_ name: ShortString) -> Bool { columnPaths?.contains { $0.first == name } ?? true }

    func columns(of row: FieldTable) -> FieldTable { columnPaths.map { ApiListOptions.project($0, of: row) } ?? row }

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

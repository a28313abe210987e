// A list whose rows are built on demand. A list is filtered, sorted and paginated by its keys, which are far smaller
// than its rows.

import AmqpEncoding

/// The fields that identify a row, in the default sort order.
struct RowKey: Sendable {
    /// Approximate, including the item that the source keeps and the copy made for sorting.
    static let memoryBytes = 200
    static let noName: ShortString = ""

    var vhost = RowKey.noName
    var name = RowKey.noName
    var otherNames: [ShortString] = []
    /// Orders rows whose names are equal.
    var serial = 0
}

extension RowKey {
    private static let otherFields: [ShortString] = ["source", "destination", "routing_key", "user"]

    init(of row: FieldTable) {
        self.init(
            vhost: row["vhost"]?.shortString ?? RowKey.noName, name: row["name"]?.shortString ?? RowKey.noName,
            otherNames: RowKey.otherFields.compactMap { row[$0]?.shortString })
    }
}

struct RowSource {
    /// Receives one row for each requested position, or nil if the object no longer exists.
    typealias Completion = ([FieldTable?]) throws -> Void

    let count: Int
    let key: (_ position: Int) -> RowKey
    let rows: (_ positions: [Int], _ completion: @escaping Completion) throws -> Void
}

extension RowSource {
    init<Item>(_ items: [Item], key: @escaping (Item) -> RowKey, row: @escaping (Item) -> FieldTable?) {
        self.init(count: items.count) {
            key(items[$0])
        } rows: { positions, completion in
            try completion(positions.map { row(items[$0]) })
        }
    }

    init(_ rows: [FieldTable]) { self.init(rows, key: RowKey.init(of:), row: { $0 }) }

    func map(_ transform: @escaping (FieldTable) -> FieldTable) -> RowSource {
        RowSource(count: count, key: key) { positions, completion in
            try rows(positions) { try completion($0.map { $0.map(transform) }) }
        }
    }
}

// Builds a response that contains lists. It collects the keys, selects the requested rows on the thread pool, and then
// builds and encodes those rows batch by batch. Only the keys, the JSON and one batch of rows are in memory.
//
// A list is not a snapshot: the statistics of each batch are read when it is built.
//
// Owner: the primary loop.

import AmqpEncoding
import Bytes
import QueueEngine

final class ListResponse {
    typealias NamedList = (name: ShortString, source: RowSource)

    private static let keysPerStep = 2048

    private let call: ApiCall
    private var json = JsonChunks()

    init(_ call: ApiCall) { self.call = call }

    /// Responds with an array or, if the request asks for one, with a page.
    func send(_ source: RowSource) throws {
        let options = call.listOptions
        try select(from: source, options: options) { [self] selection in
            if let page = selection.page {
                json.openObject(page)
                json.append(raw: ",\"items\":")
            }
            append(selection.positions, of: source, options: options) { [self] count in
                if selection.page != nil { json.append(raw: ",\"item_count\":\(count)}") }
                call.respond(ApiCall.Outcome(json: json))
            }
        }
    }

    /// Responds with an object that has `fields`, followed by complete lists.
    func send(_ fields: FieldTable, lists: [NamedList]) throws {
        let options = call.listOptions
        let selected = options.columns(of: fields)
        json.openObject(selected)
        try finishObject(lists.filter { options.hasColumn($0.name) }[...], needsComma: !selected.fields.isEmpty)
    }

    private func finishObject(_ lists: ArraySlice<NamedList>, needsComma: Bool) throws {
        guard let (name, source) = lists.first else {
            json.append(raw: "}")
            return call.respond(ApiCall.Outcome(json: json))
        }
        json.append(raw: "\(needsComma ? "," : "")\"\(name)\":")
        let options = ApiListOptions(query: [:])
        try select(from: source, options: options) { [self] selection in
            append(selection.positions, of: source, options: options) { [self] _ in
                try finishObject(lists.dropFirst(), needsComma: true)
            }
        }
    }

    private func select(
        from source: RowSource, options: ApiListOptions,
        completion: @escaping (ApiListOptions.Selection) throws -> Void
    ) throws {
        try call.use(source.count * RowKey.memoryBytes)
        var keys: [RowKey] = []
        var values: [ApiListOptions.SortValue] = []
        let size = options.needsRowsToSort ? ApiCall.rowsPerStep : ListResponse.keysPerStep
        call.forEachBatch(of: 0..<source.count, size: size) { batch, next in
            keys += batch.map(source.key)
            guard options.needsRowsToSort else { return next() }
            try source.rows(Array(batch)) { rows in
                values += rows.map { options.sortValue(of: $0 ?? [:]) }
                next()
            }
        } completion: { [call] in
            call.runOnPool({ [keys, values] in try options.select(keys, sortValues: values) }, then: completion)
        }
    }

    /// Appends an array of rows, and reports their number.
    private func append(
        _ positions: [Int], of source: RowSource, options: ApiListOptions, completion: @escaping (Int) throws -> Void
    ) {
        var count = 0
        json.append(raw: "[")
        call.forEachBatch(of: positions.indices) { [self] batch, next in
            try source.rows(Array(positions[batch])) { [self] found in
                let rows = found.compactMap(\.self)
                let isFirst = count == 0
                count += rows.count
                call.runOnPool({ ListResponse.encode(rows, options: options, isFirst: isFirst) }) { [self] encoded in
                    try call.use(encoded.byteCount)
                    json.append(contentsOf: encoded)
                    next()
                }
            }
        } completion: { [self] in
            json.append(raw: "]")
            try completion(count)
        }
    }

    private static func encode(_ rows: [FieldTable], options: ApiListOptions, isFirst: Bool) -> JsonChunks {
        var json = JsonChunks()
        for (index, row) in rows.enumerated() {
            if index > 0 || !isFirst { json.append(raw: ",") }
            json.append(.table(options.columns(of: row)))
        }
        return json
    }
}

extension ApiCall {
    /// An estimate for the key and JSON of a row without statistics.
    static let bytesPerStoredRow = 512

    /// An estimate for any list of definitions. Their JSON is less than half their size in memory.
    var definitionListBytes: Int { engine.table.memoryBytes / (query["page"] == nil ? 2 : 8) }

    /// Responds with a list of definitions. `source` is called once there is memory for it.
    func respond(definitions source: @escaping () throws -> RowSource) {
        reserve(definitionListBytes) { try ListResponse(self).send(source()) }
    }

    /// Responds with a list that is short, or whose rows are stored objects.
    func respond(rows: [FieldTable]) {
        reserve(rows.count * ApiCall.bytesPerStoredRow) { try ListResponse(self).send(RowSource(rows)) }
    }
}

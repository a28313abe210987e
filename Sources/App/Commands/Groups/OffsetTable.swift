// Parses the offset files that `group reset --export` writes and `--from-file` reads.
//
//     [GROUP,]TOPIC,PARTITION,OFFSET         Kafka's format; also with semicolons or tabs, as in spreadsheets
//     GROUP,TOPIC,PARTITION,OFFSET,METADATA  with the commit metadata
//     TOPIC PARTITION OFFSET                 rpk's format
//
// The first line may be a header row. `topic delete-records` also accepts the JSON format of kafka-delete-records.

import Basics
import Bytes
import ClientCore
import CommandKit

struct OffsetTable {
    struct Entry: Hashable {
        var offset: Offset
        var metadata = ""
    }

    /// The offsets by group. Lines without a group are under nil.
    private(set) var groups: [String?: [TopicPartition: Entry]] = [:]

    /// `allowsDeleteRecordsJson` also accepts the JSON format of kafka-delete-records, in which offset -1 means the end
    /// of the partition.
    init(path: String, allowsDeleteRecordsJson: Bool = false) throws {
        let text = try TextFile.read(path)
        if allowsDeleteRecordsJson, text.first(where: { !$0.isWhitespace }) == "{" {
            try read(json: text, path: path)
        } else {
            try read(rows: text, path: path)
        }
        if groups.isEmpty { throw Failure("\(path): the file contains no offsets", code: .usage) }
    }

    /// The groups in the file, sorted.
    var groupIds: [String] { groups.keys.compactMap(\.self).sorted() }

    /// Returns the offsets of a group. Lines without a group apply to every group.
    func offsets(of group: String) -> [TopicPartition: Entry] {
        (groups[nil] ?? [:]).merging(groups[group] ?? [:]) { _, named in named }
    }

    // MARK: Lines

    /// Parses the text with whichever separator yields the most valid rows, and throws if any row is still invalid. A
    /// leading `sep=` line, as used by Excel, is skipped.
    private mutating func read(rows text: String, path: String) throws {
        let start = text.hasPrefix("sep=") ? text.firstIndex(where: \.isNewline) : text.startIndex
        var best: (rows: [SeparatedRow], columns: Columns, good: Int)?
        for separator in SeparatedText.separators {
            var rows = SeparatedText.rows(String(text[(start ?? text.endIndex)...]), separator: separator)
            let columns = rows.first.flatMap { Columns($0.fields) }
            if columns != nil { rows.removeFirst() }
            let good = rows.count { (columns ?? Columns()).entry($0) != nil }
            if good > best?.good ?? -1 { best = (rows, columns ?? Columns(), good) }
            if good == rows.count, good > 0 { break }
        }
        guard let best else { return }
        for row in best.rows {
            guard let found = best.columns.entry(row) else {
                throw Failure("\(path), line \(row.line): \(Self.reason(row))", code: .usage)
            }
            groups[found.group, default: [:]][found.partition] = found.entry
        }
    }

    private static func reason(_ row: SeparatedRow) -> String {
        let shown = "'\(row.fields.joined(separator: ",").prefix(200))'"
        let rounded = row.fields.first {
            $0.contains { "eE".contains($0) } && Double($0.replacing(",", with: ".")) != nil
        }
        if let rounded {
            return
                "'\(rounded)' was rounded by a spreadsheet; format the column as whole numbers"
        }
        return "\(shown): expected [group,] topic, partition, offset"
    }

    /// The column layout, taken from the header row or inferred from the number of fields.
    private struct Columns {
        private var indexes: [String: Int] = [:]

        init() {}

        /// Returns nil if the row is not a header row.
        init?(_ headings: [String]) {
            for (index, heading) in headings.enumerated() { indexes[heading.lowercased()] = index }
            guard indexes["topic"] != nil, indexes["partition"] != nil, indexes["offset"] != nil else { return nil }
        }

        /// Parses an integer, also accepting `5.0`, which some programs write for columns that have empty cells.
        private static func integer(_ text: String) -> Int64? {
            Int64(text.hasSuffix(".0") ? text.dropLast(2) : text[...])
        }

        func entry(_ row: SeparatedRow) -> (group: String?, partition: TopicPartition, entry: Entry)? {
            var fields = row.fields
            func field(_ name: String, _ index: Int?) -> String? {
                guard let index = indexes.isEmpty ? index : indexes[name], index < fields.count else { return nil }
                return fields[index]
            }
            // Spreadsheets add empty fields to short rows.
            if indexes.isEmpty { while fields.count > 3, fields.last?.isEmpty ?? false { fields.removeLast() } }
            guard !indexes.isEmpty || (3...5).contains(fields.count) else { return nil }
            let first = fields.count == 3 ? 0 : 1
            guard let topic = field("topic", first), !topic.isEmpty,
                let partition = field("partition", first + 1).flatMap(Columns.integer).flatMap({ Int32(exactly: $0) }),
                partition >= 0, let offset = field("offset", first + 2).flatMap(Columns.integer), offset >= 0
            else { return nil }
            let metadata = field("metadata", first + 3) ?? ""
            return (
                field("group", first == 0 ? nil : 0), TopicPartition(topic, partition),
                Entry(offset: Offset(offset), metadata: metadata)
            )
        }
    }

    // MARK: JSON

    private mutating func read(json text: String, path: String) throws {
        let document = try Json(text: text, path: path)
        guard case .array(let items)? = document["partitions"] else {
            throw Failure("\(path): 'partitions' is missing", code: .usage)
        }
        for item in items {
            guard let topic = item["topic"]?.text,
                let partition = item["partition"]?.integer.flatMap({ Int32(exactly: $0) }),
                let offset = item["offset"]?.integer, partition >= 0, offset >= -1
            else { throw Failure("\(path): each entry needs 'topic', 'partition' and 'offset'", code: .usage) }
            groups[nil, default: [:]][TopicPartition(topic, partition)] = Entry(offset: Offset(offset))
        }
    }
}

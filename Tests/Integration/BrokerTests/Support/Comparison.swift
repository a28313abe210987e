// Compares two responses field by field: null values, empty lists and errors must be equal, but not offsets, times and
// ids, which differ between clusters.

import Bytes
import KafkaProtocol

/// A different field, with Kafka's value and this broker's.
struct Difference: Hashable {
    /// Field names without indexes, such as `topics.partitions.errorCode`.
    var path: String
    var there: String
    var here: String

    var text: String { "\(there) there, \(here) here" }

    var isOfError: Bool { path.hasSuffix("rrorCode") }
    /// Whether the field is in the struct of `error`, or below it.
    func follows(_ error: Difference) -> Bool {
        path.hasPrefix(error.path.split(separator: ".").dropLast().map { $0 + "." }.joined())
    }
}

struct Comparison {
    private(set) var differences: [Difference] = []

    init(_ golden: FieldDump, _ ours: FieldDump) { compare(golden, ours, "") }

    private mutating func note(_ path: String, _ golden: String, _ ours: String) {
        differences.append(Difference(path: path, there: golden, here: ours))
    }

    private mutating func compare(_ golden: FieldDump, _ ours: FieldDump, _ path: String) {
        let mine = Dictionary(ours.entries.map { ($0.name, $0.value) }) { first, _ in first }
        for entry in golden.entries {
            let name = path.isEmpty ? entry.name : path + "." + entry.name
            guard let value = mine[entry.name] else {
                // Tagged fields with their default value are omitted.
                note(name, "present", "absent")
                continue
            }
            compare(entry.value, value, name)
        }
    }

    private mutating func compare(_ golden: FieldValue, _ ours: FieldValue, _ path: String) {
        switch (golden, ours) {
        case (.null, .null): return
        case (.records(let bytes), .null) where bytes.count == 0: return
        case (.null, .records(let bytes)) where bytes.count == 0: return
        case (.records(let left), .records(let right)):
            guard (left.count == 0) != (right.count == 0) else { return }
            note(path, left.count == 0 ? "no records" : "records", right.count == 0 ? "no records" : "records")
        case (.null, _): note(path, "null", "a value")
        case (_, .null): note(path, "a value", "null")
        case (.integer(let left), .integer(let right)):
            if path.hasSuffix("errorCode") || path.hasSuffix("ErrorCode"), left != right {
                note(path, "\(left)", "\(right)")
            }
        case (.bool(let left), .bool(let right)):
            if left != right { note(path, "\(left)", "\(right)") }
        case (.array(let left), .array(let right)):
            guard left.isEmpty == right.isEmpty else {
                return note(path, left.isEmpty ? "empty" : "\(left.count)", right.isEmpty ? "empty" : "\(right.count)")
            }
            compareElements(left, right, path)
        case (.object(let left), .object(let right)): compare(left, right, path)
        default: break
        }
    }

    /// Compares elements by their key; those without a key by their position.
    private mutating func compareElements(_ golden: [FieldValue], _ ours: [FieldValue], _ path: String) {
        let nameless = ours.filter { value in
            if case .object(let right) = value { Comparison.key(right) == nil } else { true }
        }
        var index = -1
        for element in golden {
            guard case .object(let left) = element else { return }
            let partner: FieldValue?
            if let key = Comparison.key(left) {
                partner = ours.first { value in
                    if case .object(let right) = value { Comparison.key(right) == key } else { false }
                }
            } else {
                index += 1
                partner = index < nameless.count ? nameless[index] : nil
            }
            if let partner { compare(element, partner, path) }
        }
    }

    private static func key(_ object: FieldDump) -> String? {
        for entry in object.entries where keys.contains(entry.name) {
            switch entry.value {
            case .text(let text): return text
            case .integer(let number): return "\(number)"
            default: continue
            }
        }
        return nil
    }

    private static let keys: Set<String> = [
        "name", "topic", "apiKey", "partitionIndex", "index", "resourceName", "groupId",
    ]
}

extension FieldDump {
    /// All error codes in a message.
    var errors: Set<Int64> {
        var found: Set<Int64> = []
        for entry in entries {
            switch entry.value {
            case .integer(let code) where ["errorCode", "partitionErrorCode"].contains(entry.name): found.insert(code)
            case .object(let inner): found.formUnion(inner.errors)
            case .array(let elements):
                for case .object(let inner) in elements { found.formUnion(inner.errors) }
            default: break
            }
        }
        return found
    }
}

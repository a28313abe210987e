// Compares a Martlet response with a recorded Kafka response, field by field. Error codes, booleans, nulls and empty
// lists must match. Offsets, timestamps and IDs are ignored because they vary between clusters.

import Bytes
import KafkaProtocol

/// A field that differs between Kafka's response and Martlet's.
struct FieldDifference: Hashable {
    /// Field names without indexes, such as `topics.partitions.errorCode`.
    var path: String
    var recorded: String
    var actual: String

    var text: String { "\(recorded) there, \(actual) here" }

    var isErrorCode: Bool { path.hasSuffix("rrorCode") }
    /// Whether this field is in the same struct as `error` or nested within it, so that the error explains it.
    func isConsequence(_ error: FieldDifference) -> Bool {
        path.hasPrefix(error.path.split(separator: ".").dropLast().map { $0 + "." }.joined())
    }
}

struct ResponseComparison {
    private(set) var differences: [FieldDifference] = []

    init(_ golden: FieldDump, _ actualValue: FieldDump) { compare(golden, actualValue, "") }

    private mutating func addDifference(_ path: String, _ golden: String, _ actualValue: String) {
        differences.append(FieldDifference(path: path, recorded: golden, actual: actualValue))
    }

    private mutating func compare(_ golden: FieldDump, _ actualValue: FieldDump, _ path: String) {
        let actualFields = Dictionary(actualValue.entries.map { ($0.name, $0.value) }) { first, _ in first }
        for entry in golden.entries {
            let name = path.isEmpty ? entry.name : path + "." + entry.name
            guard let value = actualFields[entry.name] else {
                // Tagged fields with their default value are omitted.
                addDifference(name, "present", "absent")
                continue
            }
            compare(entry.value, value, name)
        }
    }

    private mutating func compare(_ golden: FieldValue, _ actualValue: FieldValue, _ path: String) {
        switch (golden, actualValue) {
        case (.null, .null): return
        case (.records(let bytes), .null) where bytes.count == 0: return
        case (.null, .records(let bytes)) where bytes.count == 0: return
        case (.records(let left), .records(let right)):
            guard (left.count == 0) != (right.count == 0) else { return }
            addDifference(path, left.count == 0 ? "no records" : "records", right.count == 0 ? "no records" : "records")
        case (.null, _): addDifference(path, "null", "a value")
        case (_, .null): addDifference(path, "a value", "null")
        case (.integer(let left), .integer(let right)):
            if path.hasSuffix("errorCode") || path.hasSuffix("ErrorCode"), left != right {
                addDifference(path, "\(left)", "\(right)")
            }
        case (.bool(let left), .bool(let right)):
            if left != right { addDifference(path, "\(left)", "\(right)") }
        case (.array(let left), .array(let right)):
            guard left.isEmpty == right.isEmpty else {
                return addDifference(
                    path, left.isEmpty ? "empty" : "\(left.count)", right.isEmpty ? "empty" : "\(right.count)")
            }
            compareElements(left, right, path)
        case (.object(let left), .object(let right)): compare(left, right, path)
        default: break
        }
    }

    /// Pairs up array elements by key, or by position if they have none, and compares each pair.
    private mutating func compareElements(_ golden: [FieldValue], _ actualValue: [FieldValue], _ path: String) {
        let unkeyed = actualValue.filter { value in
            if case .object(let right) = value { ResponseComparison.key(right) == nil } else { true }
        }
        var index = -1
        for element in golden {
            guard case .object(let left) = element else { return }
            let counterpart: FieldValue?
            if let key = ResponseComparison.key(left) {
                counterpart = actualValue.first { value in
                    if case .object(let right) = value { ResponseComparison.key(right) == key } else { false }
                }
            } else {
                index += 1
                counterpart = index < unkeyed.count ? unkeyed[index] : nil
            }
            if let counterpart { compare(element, counterpart, path) }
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

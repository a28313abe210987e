// Frames recorded from a real Kafka cluster, with the JSON that Kafka's own converters produce for them.

import Basics
import Bytes
import Foundation
import RunningProgram
import RecordedData
import KafkaProtocol

/// The package directories that tests read.
enum Directories {
    /// The root of the package.
    static let package = packageRoot

    static let protocolFiles = package.appendingPathComponent("Protocol")
}

struct GoldenFailure: Error, CustomStringConvertible {
    var description: String
}

/// One recorded frame, without its four-byte length.
struct GoldenFrame: @unchecked Sendable {
    // The JSON objects are never changed after loading.
    let file: String
    let bytes: ByteSlice
    let isRequest: Bool
    let apiKey: ApiKey
    let headerVersion: Int16
    let bodyVersion: Int16
    let header: [String: Any]
    let body: [String: Any]
    let trailingBytes: Int
    let reencodes: Bool

    var messageType: any Message.Type { isRequest ? apiKey.requestType : apiKey.responseType }

    /// All frames.
    static let all = Result<[GoldenFrame], any Error> {
        try Recorded.bytes("wire-decoded.ndjson").split(separator: UInt8(ascii: "\n")).map { line in
            try GoldenFrame(line: Data(line))
        }
    }

    private init(line: Data) throws {
        guard let object = try JSONSerialization.jsonObject(with: line) as? [String: Any],
            let file = object["file"] as? String, let header = object["header"] as? [String: Any],
            let body = object["body"] as? [String: Any], let headerVersion = object["headerVersion"] as? Int,
            let bodyVersion = object["bodyVersion"] as? Int
        else { throw GoldenFailure(description: "a line of the index is not as expected") }
        let name = file.split(separator: "-")
        guard let number = Int16(name[0]), let apiKey = ApiKey(rawValue: number) else {
            throw GoldenFailure(description: "\(file): no such api")
        }
        self.file = file
        self.apiKey = apiKey
        self.header = header
        self.body = body
        self.headerVersion = Int16(headerVersion)
        self.bodyVersion = Int16(bodyVersion)
        bytes = ByteSlice(try Recorded.bytes("wire/\(file)"))
        isRequest = file.contains("-req-")
        trailingBytes = (object["trailingBytes"] as? Int) ?? (Int(object["trailingBytes"] as? String ?? "") ?? 0)
        reencodes = object["reencodesToSameBytes"] as? String == "true"
    }
}

/// Returns the first difference between a dump and JSON as a path with both values, or nil if they match.
func difference(_ value: FieldValue, _ json: Any?, at path: String) -> String? {
    func unequal() -> String { "\(path): \(value) is not \(json.map { "\($0)" } ?? "absent")" }
    switch value {
    case .null: return json is NSNull ? nil : unequal()
    case .bool(let flag): return json as? Bool == flag ? nil : unequal()
    case .integer(let number): return (json as? NSNumber)?.int64Value == number ? nil : unequal()
    case .double(let number): return (json as? NSNumber)?.doubleValue == number ? nil : unequal()
    case .text(let text): return json as? String == text ? nil : unequal()
    case .uuid(let id): return json as? String == id.description ? nil : unequal()
    case .bytes(let slice), .records(let slice):
        return json as? String == Data(slice.array).base64EncodedString() ? nil : unequal()
    case .array(let values):
        guard let items = json as? [Any], items.count == values.count else { return unequal() }
        for (index, item) in values.enumerated() {
            if let found = difference(item, items[index], at: "\(path)[\(index)]") { return found }
        }
        return nil
    case .object(let dump):
        guard let object = json as? [String: Any] else { return unequal() }
        return difference(dump, object, at: path)
    }
}

func difference(_ dump: FieldDump, _ object: [String: Any], at path: String) -> String? {
    var names: Set<String> = []
    for entry in dump.entries {
        names.insert(entry.name)
        if case .records(let slice) = entry.value {
            let size = entry.name + "SizeInBytes"
            names.insert(size)
            if object[size] as? Int != slice.count { return "\(path).\(size)" }
        }
        if let found = difference(entry.value, object[entry.name], at: "\(path).\(entry.name)") { return found }
    }
    let extra = Set(object.keys).subtracting(names)
    return extra.isEmpty ? nil : "\(path): \(extra.sorted()) are missing"
}

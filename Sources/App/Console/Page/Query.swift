// URL-encoded form parameters, from a query string or a request body.

import Basics

/// Name-value pairs, in submission order.
package struct Query: Sendable {
    /// Further parameters are ignored; no console form has this many.
    private static let maxValues = 5000

    package private(set) var values: [(name: String, value: String)] = []

    package init() {}

    package init(_ text: String) {
        for pair in text.utf8.split(separator: UInt8(ascii: "&")).prefix(Query.maxValues) {
            let parts = pair.split(separator: UInt8(ascii: "="), maxSplits: 1, omittingEmptySubsequences: false)
            values.append((UrlEncoding.decode(parts[0]), parts.count > 1 ? UrlEncoding.decode(parts[1]) : ""))
        }
    }

    /// The first value for `name`, trimmed, or an empty string.
    package subscript(name: String) -> String {
        get { untrimmed(name).trimmed }
        set {
            values.removeAll { $0.name == name }
            if !newValue.isEmpty { values.append((name, newValue)) }
        }
    }

    /// The first value for `name`, untrimmed.
    func untrimmed(_ name: String) -> String { values.first { $0.name == name }?.value ?? "" }

    func all(_ name: String) -> [String] { values.filter { $0.name == name }.map(\.value) }

    func has(_ name: String) -> Bool { values.contains { $0.name == name } }

    func number(_ name: String) -> Int? { Int(self[name]) }

    /// Returns a copy with the given parameters replaced. An empty value removes the parameter.
    func with(_ changes: (name: String, value: String)...) -> Query {
        var query = self
        for (name, value) in changes { query[name] = value }
        return query
    }

    /// The encoded query string, without the question mark.
    package var text: String {
        values.map { "\(Query.encoded($0.name))=\(Query.encoded($0.value))" }.joined(separator: "&")
    }

    static func encoded(_ value: String) -> String {
        var text = ""
        for byte in value.utf8 {
            switch byte {
            case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
                UInt8(ascii: "0")...UInt8(ascii: "9"),
                UInt8(ascii: "-"), UInt8(ascii: "."), UInt8(ascii: "_"), UInt8(ascii: ","), UInt8(ascii: ":"):
                text.unicodeScalars.append(Unicode.Scalar(byte))
            default: text += "%" + (byte < 16 ? "0" : "") + String(byte, radix: 16, uppercase: true)
            }
        }
        return text
    }

    static func decoded(_ text: String) -> String { UrlEncoding.decode(text[...].utf8) }
}

extension String {
    var trimmed: String {
        var text = self[...]
        while text.first?.isWhitespace == true { text.removeFirst() }
        while text.last?.isWhitespace == true { text.removeLast() }
        return String(text)
    }
}

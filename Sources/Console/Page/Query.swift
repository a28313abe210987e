// The values of a form: in the query of an address, or in the body of a request.

import Basics

/// Names with their values, in the order of the form.
package struct Query: Sendable {
    /// More values than this are left out: no form has so many.
    private static let valuesMax = 5000

    package private(set) var values: [(name: String, value: String)] = []

    package init() {}

    package init(_ text: String) {
        for pair in text.utf8.split(separator: UInt8(ascii: "&")).prefix(Query.valuesMax) {
            let parts = pair.split(separator: UInt8(ascii: "="), maxSplits: 1, omittingEmptySubsequences: false)
            values.append((Query.decoded(parts[0]), parts.count > 1 ? Query.decoded(parts[1]) : ""))
        }
    }

    /// The first value with this name, without blanks around it; an empty text if there is none.
    package subscript(name: String) -> String {
        get { exact(name).trimmed }
        set {
            values.removeAll { $0.name == name }
            if !newValue.isEmpty { values.append((name, newValue)) }
        }
    }

    /// The first value with this name, as it was written.
    func exact(_ name: String) -> String { values.first { $0.name == name }?.value ?? "" }

    func all(_ name: String) -> [String] { values.filter { $0.name == name }.map(\.value) }

    func has(_ name: String) -> Bool { values.contains { $0.name == name } }

    func number(_ name: String) -> Int? { Int(self[name]) }

    /// The same with other values; an empty one is left out.
    func with(_ changes: (name: String, value: String)...) -> Query {
        var query = self
        for (name, value) in changes { query[name] = value }
        return query
    }

    /// The text behind the question mark.
    package var text: String { values.map { "\(Query.encoded($0.name))=\(Query.encoded($0.value))" }.joined(separator: "&") }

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

    private static func decoded(_ bytes: Substring.UTF8View.SubSequence) -> String {
        var plain: [UInt8] = []
        plain.reserveCapacity(bytes.count)
        var rest = bytes
        while let byte = rest.popFirst() {
            switch byte {
            case UInt8(ascii: "+"): plain.append(UInt8(ascii: " "))
            case UInt8(ascii: "%"):
                guard let digits = String(rest.prefix(2)), digits.utf8.count == 2, let value = UInt8(digits, radix: 16) else {
                    plain.append(byte)
                    continue
                }
                plain.append(value)
                rest = rest.dropFirst(2)
            default: plain.append(byte)
            }
        }
        return String(decoding: plain, as: UTF8.self)
    }
}

extension String {
    var trimmed: String {
        var text = self[...]
        while text.first?.isWhitespace == true { text.removeFirst() }
        while text.last?.isWhitespace == true { text.removeLast() }
        return String(text)
    }
}

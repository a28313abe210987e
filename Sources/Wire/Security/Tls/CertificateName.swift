// Formats a certificate subject exactly as Java does (RFC 2253), because ACLs and `super.users` name principals in that
// form. Subjects that cannot be represented exactly are rejected, so that two never map to the same principal.

import Basics

package enum CertificateName {
    /// Attributes that Java writes by name. All others are written as an OID with a hexadecimal value.
    private static let names = [
        "2.5.4.3": "CN", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.10": "O", "2.5.4.11": "OU",
        "2.5.4.9": "STREET", "0.9.2342.19200300.100.1.25": "DC", "0.9.2342.19200300.100.1.1": "UID",
    ]
    /// The tags of UTF8String, PrintableString, T61String, IA5String, GeneralString and BMPString, all of which Java
    /// decodes as UTF-8.
    private static let textTags: Set<UInt8> = [0x0c, 0x13, 0x14, 0x16, 0x1b, 0x1e]

    /// Formats a DER-encoded distinguished name, with its RDNs in reverse order. The name is a SEQUENCE (tag 0x30) of
    /// SETs (0x31) of attributes, each a SEQUENCE of an OID (0x06) and a value. Also throws if the result is too long
    /// for a principal.
    package static func text(_ name: [UInt8]) throws(SecurityError) -> String {
        var outer = DerReader(name[...])
        var sets = DerReader(try outer.content(tag: 0x30))
        var parts: [String] = []
        while !sets.isAtEnd {
            var set = DerReader(try sets.content(tag: 0x31))
            var attributes: [String] = []
            while !set.isAtEnd { attributes.append(try attribute(try set.content(tag: 0x30))) }
            parts.append(attributes.joined(separator: "+"))
        }
        guard outer.isAtEnd else { throw DerReader.malformedError }
        let text = parts.reversed().joined(separator: ",")
        return try Principal(checked: text).name
    }

    private static func attribute(_ bytes: ArraySlice<UInt8>) throws(SecurityError) -> String {
        var reader = DerReader(bytes)
        let type = try objectIdentifier(try reader.content(tag: 0x06))
        let value = try reader.element()
        guard reader.isAtEnd else { throw DerReader.malformedError }
        guard let name = names[type], textTags.contains(value.tag) else {
            return "\(names[type] ?? type)=#" + value.whole.map(hexadecimal).joined()
        }
        guard let text = String(validating: value.content, as: UTF8.self) else {
            throw SecurityError("the \(name) attribute of the certificate subject is not valid UTF-8")
        }
        return "\(name)=" + escaped(text)
    }

    private static func hexadecimal(_ byte: UInt8) -> String { (byte < 16 ? "0" : "") + String(byte, radix: 16) }

    private static func escaped(_ text: String) -> String {
        // Work on scalars, because a symbol that needs escaping can combine with an accent into one character.
        let scalars = Array(text.unicodeScalars)
        let isSpace = { (scalar: Unicode.Scalar) in scalar == " " || scalar == "\r" }
        let start = scalars.firstIndex { !isSpace($0) } ?? scalars.count
        let end = scalars.lastIndex { !isSpace($0) } ?? -1
        var result = String.UnicodeScalarView()
        for (index, scalar) in scalars.enumerated() {
            if scalar == "\0" {
                result.append(contentsOf: "\\00".unicodeScalars)
                continue
            }
            if index < start || index > end || ",=+<>#;\"\\".unicodeScalars.contains(scalar) { result.append("\\") }
            result.append(scalar)
        }
        return String(result)
    }

    /// Formats an object identifier in dotted notation.
    private static func objectIdentifier(_ bytes: ArraySlice<UInt8>) throws(SecurityError) -> String {
        var parts: [UInt64] = []
        var value: UInt64 = 0
        for byte in bytes {
            guard value >> 57 == 0 else { throw DerReader.malformedError }
            value = value << 7 | UInt64(byte & 0x7f)
            guard byte & 0x80 == 0 else { continue }
            parts.append(value)
            value = 0
        }
        guard let first = parts.first, bytes.last.map({ $0 & 0x80 == 0 }) ?? false else {
            throw DerReader.malformedError
        }
        let root = min(first / 40, 2)
        return ([root, first - root * 40] + parts.dropFirst()).map { "\($0)" }.joined(separator: ".")
    }
}

/// A sequential reader for DER-encoded ASN.1 elements.
struct DerReader {
    static let malformedError = SecurityError("the certificate subject is malformed")

    private var rest: ArraySlice<UInt8>

    init(_ bytes: ArraySlice<UInt8>) { rest = bytes }

    var isAtEnd: Bool { rest.isEmpty }

    /// Returns the next element's tag, complete encoding and content bytes.
    mutating func element() throws(SecurityError) -> (tag: UInt8, whole: ArraySlice<UInt8>, content: ArraySlice<UInt8>)
    {
        let all = rest
        guard rest.count >= 2, let tag = rest.popFirst(), let first = rest.popFirst() else {
            throw DerReader.malformedError
        }
        var length = Int(first)
        if first >= 0x80 {
            let count = Int(first & 0x7f)
            guard (1...4).contains(count), rest.count >= count else { throw DerReader.malformedError }
            length = rest.prefix(count).reduce(0) { $0 << 8 | Int($1) }
            rest = rest.dropFirst(count)
        }
        guard length <= rest.count else { throw DerReader.malformedError }
        let content = rest.prefix(length)
        rest = rest.dropFirst(length)
        return (tag, all.prefix(upTo: content.endIndex), content)
    }

    /// Returns the content of the next element, which must have `tag`.
    mutating func content(tag: UInt8) throws(SecurityError) -> ArraySlice<UInt8> {
        let next = try element()
        guard next.tag == tag else { throw DerReader.malformedError }
        return next.content
    }
}

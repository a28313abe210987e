// XSS-safe HTML. String interpolation escapes untrusted text; a direct call of `init(stringLiteral:)` does not.

/// An HTML fragment. Literals are markup; interpolated strings are escaped.
package struct Html: Sendable, ExpressibleByStringInterpolation {
    package private(set) var text: String

    package init(stringLiteral value: String) { text = value }
    package init(stringInterpolation: StringInterpolation) { text = stringInterpolation.text }

    static let none: Html = ""

    static func + (left: Html, right: Html) -> Html { "\(left)\(right)" }
    static func += (left: inout Html, right: Html) { left.text += right.text }

    package struct StringInterpolation: StringInterpolationProtocol {
        fileprivate var text = ""

        package init(literalCapacity: Int, interpolationCount: Int) { text.reserveCapacity(literalCapacity * 2) }

        package mutating func appendLiteral(_ literal: String) { text += literal }
        package mutating func appendInterpolation(_ value: String) { text += Html.escaped(value) }
        package mutating func appendInterpolation(_ value: some BinaryInteger) { text += String(value) }
        package mutating func appendInterpolation(_ value: Html) { text += value.text }
        package mutating func appendInterpolation(_ values: [Html]) { for value in values { text += value.text } }
        /// Percent-encodes a URL query value.
        package mutating func appendInterpolation(query value: String) { text += Query.encoded(value) }
    }

    /// Escapes text for HTML. Control characters are replaced with visible symbols, and bidirectional formatting marks,
    /// which can spoof names, with U+FFFD.
    private static func escaped(_ value: String) -> String {
        guard value.utf8.contains(where: mayNeedEscaping) else { return value }
        var text = ""
        text.reserveCapacity(value.utf8.count + 16)
        for scalar in value.unicodeScalars {
            switch scalar {
            case "&": text += "&amp;"
            case "<": text += "&lt;"
            case ">": text += "&gt;"
            case "\"": text += "&quot;"
            case "'": text += "&#39;"
            case "\n", "\t": text.unicodeScalars.append(scalar)
            default:
                switch scalar.value {
                case 0..<0x20: Unicode.Scalar(0x2400 + scalar.value).map { text.unicodeScalars.append($0) }
                case 0x7f..<0xa0: text += "\u{fffd}"
                case 0x200e, 0x200f, 0x202a...0x202e, 0x2066...0x2069: text += "\u{fffd}"
                default: text.unicodeScalars.append(scalar)
                }
            }
        }
        return text
    }

    private static func mayNeedEscaping(_ byte: UInt8) -> Bool {
        byte < 0x20 || byte == 0x7f || byte == 0xc2 || byte == 0xe2 || byte == UInt8(ascii: "&")
            || byte == UInt8(ascii: "<")
            || byte == UInt8(ascii: ">") || byte == UInt8(ascii: "\"") || byte == UInt8(ascii: "'")
    }
}

extension Array where Element == Html {
    func joined(by separator: Html = "") -> Html {
        var joined = Html.none
        for (index, element) in enumerated() {
            if index > 0 { joined += separator }
            joined += element
        }
        return joined
    }
}

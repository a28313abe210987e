// Parses, formats and compares IPv4 and IPv6 addresses.

/// A client's IP address. Different spellings of the same address compare equal.
package struct HostAddress: Hashable, Sendable, CustomStringConvertible {
    /// 4 bytes for IPv4 or 16 for IPv6. An IPv4-mapped IPv6 address is stored as IPv4.
    package let bytes: [UInt8]

    package init?(bytes: [UInt8]) {
        guard bytes.count == 4 || bytes.count == 16 else { return nil }
        let isMapped = bytes.count == 16 && bytes[..<10].allSatisfy { $0 == 0 } && bytes[10] == 255 && bytes[11] == 255
        self.bytes = isMapped ? Array(bytes[12...]) : bytes
    }

    /// Parses an IPv4 address, or an IPv6 address in compressed or full (Java) form. A zone ID is ignored.
    package init?(_ text: some StringProtocol) {
        let plain = text.split(separator: "%", maxSplits: 1, omittingEmptySubsequences: false).first ?? ""
        guard let bytes = plain.contains(":") ? HostAddress.parseIPv6(String(plain)) : HostAddress.parseIPv4(plain)
        else {
            return nil
        }
        self.init(bytes: bytes)
    }

    package var isLoopback: Bool { bytes.count == 4 ? bytes[0] == 127 : bytes == Array(repeating: 0, count: 15) + [1] }

    /// The address in Java's format, which does not compress groups of zeros.
    package var description: String {
        guard bytes.count == 16 else { return bytes.map(String.init).joined(separator: ".") }
        return stride(from: 0, to: 16, by: 2).map { String(Int(bytes[$0]) << 8 | Int(bytes[$0 + 1]), radix: 16) }
            .joined(separator: ":")
    }

    private static func parseIPv4(_ text: some StringProtocol) -> [UInt8]? {
        let parts = text.split(separator: ".", omittingEmptySubsequences: false)
        let bytes = parts.filter { $0.allSatisfy(\.isNumber) }.compactMap { UInt8($0, radix: 10) }
        return parts.count == 4 && bytes.count == 4 ? bytes : nil
    }

    private static func parseIPv6(_ text: String) -> [UInt8]? {
        guard let gap = text.firstRange(of: "::") else {
            return parseGroups(text[...]).flatMap { $0.count == 16 ? $0 : nil }
        }
        guard let head = parseGroups(text[..<gap.lowerBound]), let tail = parseGroups(text[gap.upperBound...]),
            head.count + tail.count <= 14
        else { return nil }
        return head + [UInt8](repeating: 0, count: 16 - head.count - tail.count) + tail
    }

    /// Parses colon-separated hexadecimal groups. The last one may be an IPv4 address.
    private static func parseGroups(_ text: Substring) -> [UInt8]? {
        guard !text.isEmpty else { return [] }
        var bytes: [UInt8] = []
        let parts = text.split(separator: ":", omittingEmptySubsequences: false)
        for (index, part) in parts.enumerated() {
            if index == parts.count - 1, part.contains("."), let last = parseIPv4(part) {
                bytes += last
            } else {
                guard part.count <= 4, part.allSatisfy(\.isHexDigit), let group = UInt16(part, radix: 16) else {
                    return nil
                }
                bytes += [UInt8(truncatingIfNeeded: group >> 8), UInt8(truncatingIfNeeded: group)]
            }
        }
        return bytes
    }

    /// Whether both addresses have the same first `count` bits.
    package func sharesPrefix(with other: HostAddress, bits count: Int) -> Bool {
        guard bytes.count == other.bytes.count else { return false }
        for (index, pair) in zip(bytes, other.bytes).enumerated() {
            let left = count - index * 8
            guard left > 0 else { return true }
            let mask: UInt8 = left >= 8 ? 0xff : 0xff << (8 - left)
            guard pair.0 & mask == pair.1 & mask else { return false }
        }
        return true
    }
}

// Base64 encoding and decoding.

/// Padded Base64 with the standard alphabet (RFC 4648).
package enum Base64 {
    private static let alphabet = Array("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/".utf8)

    package static func encode(_ bytes: [UInt8]) -> String {
        var text: [UInt8] = []
        var index = 0
        while index < bytes.count {
            let rest = min(3, bytes.count - index)
            var group: UInt32 = 0
            for position in 0..<3 {
                group = group << 8 | (position < rest ? UInt32(truncatingIfNeeded: bytes[index + position]) : 0)
            }
            for position in 0..<4 {
                let value = Int(truncatingIfNeeded: group >> (18 - 6 * position) & 63)
                text.append(position <= rest ? alphabet[value] : UInt8(ascii: "="))
            }
            index += 3
        }
        return String(decoding: text, as: UTF8.self)
    }

    /// Returns nil unless `text` is padded base64.
    package static func decode(_ text: [UInt8]) -> [UInt8]? {
        guard text.count % 4 == 0 else { return nil }
        let padding = text.suffix(2).filter { $0 == UInt8(ascii: "=") }.count
        var bytes: [UInt8] = []
        var group: UInt32 = 0
        for (index, character) in text.enumerated() {
            let isPadding = index >= text.count - padding
            guard let value = isPadding ? 0 : alphabet.firstIndex(of: character) else { return nil }
            group = group << 6 | UInt32(truncatingIfNeeded: value)
            guard index % 4 == 3 else { continue }
            bytes += [16, 8, 0].map { UInt8(truncatingIfNeeded: group >> $0) }
            group = 0
        }
        return Array(bytes.dropLast(padding))
    }
}

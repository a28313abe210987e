// Base64 encoding and decoding.

/// Padded Base64 with the standard alphabet (RFC 4648).
package enum Base64 {
    private static let alphabet = Array("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/".utf8)
    /// The value of each character, indexed by its code.
    private static let values: [Int?] = (UInt8.min...UInt8.max).map { alphabet.firstIndex(of: $0) }

    package static func encode(_ bytes: [UInt8]) -> String {
        var text: [UInt8] = []
        text.reserveCapacity((bytes.count + 2) / 3 * 4)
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
        bytes.reserveCapacity(text.count / 4 * 3)
        var group: UInt32 = 0
        for (index, character) in text.enumerated() {
            let isPadding = index >= text.count - padding
            guard let value = isPadding ? 0 : values[Int(character)] else { return nil }
            group = group << 6 | UInt32(truncatingIfNeeded: value)
            guard index % 4 == 3 else { continue }
            for shift in stride(from: 16, through: 0, by: -8) {
                bytes.append(UInt8(truncatingIfNeeded: group >> shift))
            }
            group = 0
        }
        return Array(bytes.dropLast(padding))
    }
}

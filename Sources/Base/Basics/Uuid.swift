// A 128-bit identifier as Kafka writes it: big-endian on the wire, unpadded URL-safe base64 in text.

/// A topic ID, directory ID, cluster ID or incarnation ID.
@frozen
public struct Uuid: Hashable, Comparable, Sendable, CustomStringConvertible {
    public var high: UInt64
    public var low: UInt64

    @inlinable public init(high: UInt64, low: UInt64) {
        self.high = high
        self.low = low
    }

    /// The all-zero UUID, meaning "no ID".
    public static let zero = Uuid(high: 0, low: 0)
    /// The ID of the cluster metadata topic (KIP-631).
    public static let metadataTopic = Uuid(high: 0, low: 1)

    /// Returns a random version 4 UUID (RFC 9562). As in Kafka, its string form never starts with a dash, so it cannot
    /// be mistaken for a command-line option.
    public static func random(using random: inout some RandomNumberGenerator) -> Uuid {
        while true {
            let high = random.next() & 0xffff_ffff_ffff_0fff | 0x4000
            let low = random.next() & 0x3fff_ffff_ffff_ffff | 0x8000_0000_0000_0000
            let uuid = Uuid(high: high, low: low)
            if !uuid.description.utf8.starts(with: [UInt8(ascii: "-")]) { return uuid }
        }
    }

    public static func < (left: Uuid, right: Uuid) -> Bool { (left.high, left.low) < (right.high, right.low) }

    private static let alphabet = Array("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_".utf8)
    /// Maps each byte to its index in the alphabet, or -1.
    private static let values = (0...UInt8.max).map { alphabet.firstIndex(of: $0) ?? -1 }

    /// The 22-character string form used by Kafka's tools.
    public var description: String {
        var text: [UInt8] = []
        text.reserveCapacity(22)
        for index in 0..<22 {
            let shift = 122 - 6 * index
            let bits: UInt64 =
                switch shift {
                case 64...: high >> UInt64(shift - 64)
                case 59..<64: high << UInt64(64 - shift) | low >> UInt64(shift)
                case 0..<59: low >> UInt64(shift)
                default: low << UInt64(-shift)
                }
            text.append(Uuid.alphabet[Int(bits & 63)])
        }
        return String(decoding: text, as: UTF8.self)
    }

    /// Parses the text form. Returns nil unless it has 22 characters of the alphabet and the last four bits are zero.
    public init?(_ text: String) {
        let characters = text.utf8
        guard characters.count == 22 else { return nil }
        var high: UInt64 = 0
        var low: UInt64 = 0
        for (index, character) in characters.enumerated() {
            let value = Uuid.values[Int(character)]
            guard value >= 0 else { return nil }
            let bits = index == 21 ? 2 : 6
            if index == 21, value & 15 != 0 { return nil }
            high = high << UInt64(bits) | low >> UInt64(64 - bits)
            low = low << UInt64(bits) | UInt64(index == 21 ? value >> 4 : value)
        }
        self.init(high: high, low: low)
    }
}

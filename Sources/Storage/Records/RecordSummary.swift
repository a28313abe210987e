// What the validation of a batch asks of a record, and the quick way to read it.

import Bytes

struct RecordSummary {
    var timestampDelta: Int
    var offsetDelta: Int
    var hasKey: Bool
}

/// The headers that ask something of the broker.
struct OwnHeaders {
    /// `martlet-ttl`.
    var hasTtl = false
    /// One of `RecordDelay`.
    var hasDelay = false

    /// Whether it is the length of `martlet-ttl`, `martlet-delay` or `martlet-deliver-at`.
    @inline(__always)
    static func isLengthOfKey(_ count: Int) -> Bool { count == 11 || count == 13 || count == 18 }

    /// Notes the header whose key has `count` bytes from `position` on.
    @inline(never)
    mutating func check(keyOf count: Int, at position: Int, in bytes: ByteSlice) {
        guard position <= bytes.count - count, bytes[position] == UInt8(ascii: "m") else { return }
        let key = bytes[position..<position + count]
        hasTtl = hasTtl || key.isText(RecordTraits.ttlHeader)
        hasDelay = hasDelay || key.isText(RecordDelay.delayHeader) || key.isText(RecordDelay.timeHeader)
    }
}

extension ByteReader {
    /// Reads a record if it is well-formed, complete and short, as most are. Otherwise returns nil and reads nothing.
    /// The validation of produced records takes most of its time here.
    @inline(__always)
    mutating func readShortRecord(_ seen: inout OwnHeaders) -> RecordSummary? {
        var at = position
        guard let length = shortVarint(at: &at), length > 0, length <= bytes.count - at else { return nil }
        let end = at + length
        // The attributes have one byte.
        at += 1
        guard let timestampDelta = shortVarint(at: &at), let offsetDelta = shortVarint(at: &at),
            let keyLength = shortVarint(at: &at)
        else { return nil }
        at += max(0, keyLength)
        guard let valueLength = shortVarint(at: &at) else { return nil }
        at += max(0, valueLength)
        guard var headerCount = shortVarint(at: &at), headerCount >= 0 else { return nil }
        while headerCount > 0, at < end {
            guard let keyLength = shortVarint(at: &at), keyLength >= 0 else { return nil }
            if OwnHeaders.isLengthOfKey(keyLength) { seen.check(keyOf: keyLength, at: at, in: bytes) }
            at += keyLength
            guard let valueLength = shortVarint(at: &at) else { return nil }
            at += max(0, valueLength)
            headerCount -= 1
        }
        guard at == end, headerCount == 0 else { return nil }
        skip(to: end)
        return RecordSummary(timestampDelta: timestampDelta, offsetDelta: offsetDelta, hasKey: keyLength >= 0)
    }
}

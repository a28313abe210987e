// Validation of records that are longer than a block, without their bytes: a batch of a few kilobytes can have a record
// of 100 MB.

import Bytes

extension RecordReader {
    /// Reads the next record as `nextSummary` does, whatever it is; nil after the last one. The memory does not grow
    /// with a long record of a compressed batch.
    mutating func nextSummaryOfAny() throws(RecordError) -> RecordSummary? {
        guard let length = try nextLength() else { return nil }
        guard !isDrained, length > RecordReader.blockCapacity / 2 else {
            let shape = try readShape(length)
            if shape.headerCount > 0 {
                let record = Record(shape, bytes: content, in: header)
                seen.hasTtl = seen.hasTtl || record.header(RecordTraits.ttlHeader) != nil
                seen.hasDelay =
                    seen.hasDelay
                    || (record.header(RecordDelay.delayHeader) ?? record.header(RecordDelay.timeHeader)) != nil
            }
            return RecordSummary(
                timestampDelta: Int(shape.timestampDelta), offsetDelta: Int(shape.offsetDelta),
                hasKey: !shape.key.isNull)
        }
        var rest = length
        // The attributes.
        try pass(1, rest: &rest, field: "attributes")
        let timestampDelta = Int(try skipVarlong(&rest, field: "timestampDelta"))
        let offsetDelta = try skipVarint(&rest, field: "offsetDelta")
        let hasKey = try skipPart(&rest, field: "key")
        _ = try skipPart(&rest, field: "value")
        let headerCount = try skipVarint(&rest, field: "headerCount")
        guard headerCount >= 0 else { throw malformed(cursor.failure(.negativeLength(headerCount), "headerCount")) }
        // The shortest header takes two bytes.
        guard headerCount <= rest / 2 else {
            throw malformed(cursor.failure(.lengthTooLarge(headerCount), "headerCount"))
        }
        for _ in 0..<headerCount {
            let keyLength = try skipVarint(&rest, field: "headerKey")
            guard keyLength >= 0 else { throw malformed(cursor.failure(.unexpectedNull, "headerKey")) }
            if OwnHeaders.isLengthOfKey(keyLength), try fill(keyLength) {
                seen.check(keyOf: keyLength, at: cursor.position, in: cursor.bytes)
            }
            try pass(keyLength, rest: &rest, field: "headerKey")
            _ = try skipPart(&rest, field: "headerValue")
        }
        guard rest == 0 else { throw malformed(cursor.failure(.lengthTooLarge(length), "length")) }
        index += 1
        return RecordSummary(timestampDelta: timestampDelta, offsetDelta: offsetDelta, hasKey: hasKey)
    }

    /// Reads a number of a record that has `rest` more bytes.
    private mutating func skipVarlong(_ rest: inout Int, field: StaticString) throws(RecordError) -> Int64 {
        _ = try fill(min(10, rest))
        let start = cursor.position
        let number: Int64
        do throws(DecodeError) {
            number = try cursor.readVarlong(field)
        } catch {
            throw malformed(error)
        }
        let count = cursor.position - start
        guard count <= rest else { throw malformed(cursor.failure(.truncated(needed: count, remaining: rest), field)) }
        rest -= count
        return number
    }

    private mutating func skipVarint(_ rest: inout Int, field: StaticString) throws(RecordError) -> Int {
        guard let number = Int32(exactly: try skipVarlong(&rest, field: field)) else {
            throw malformed(cursor.failure(.varintTooLong, field))
        }
        return Int(number)
    }

    /// Passes bytes with their length before them. Returns false for null.
    private mutating func skipPart(_ rest: inout Int, field: StaticString) throws(RecordError) -> Bool {
        let length = try skipVarint(&rest, field: field)
        if length > 0 { try pass(length, rest: &rest, field: field) }
        return length >= 0
    }

    private mutating func pass(_ count: Int, rest: inout Int, field: StaticString) throws(RecordError) {
        guard count <= rest else { throw malformed(cursor.failure(.truncated(needed: count, remaining: rest), field)) }
        var left = count
        while left > 0 {
            guard try fill(1) else { throw malformed(cursor.failure(.truncated(needed: left, remaining: 0), field)) }
            let step = min(left, cursor.remaining)
            cursor.skip(to: cursor.position + step)
            left -= step
        }
        rest -= count
    }
}

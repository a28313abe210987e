// Parses the record headers that request delayed delivery, and rewrites them for the delivered record.
//
//     martlet-deliver-at   Unix milliseconds or an RFC 3339 time; takes precedence over martlet-delay
//     martlet-delay        30s, 2h, a number of milliseconds, or a RocketMQ delay level such as level3

package import Basics
import Bytes

package enum RecordDelay {
    package static let delayHeader = "martlet-delay"
    package static let deliverAtHeader = "martlet-deliver-at"
    /// Both delay headers are renamed to this on delivery, so that tools that copy records with their headers do not
    /// delay them again.
    package static let delayedHeader = "martlet-delayed"
    /// Holds the timestamp that the producer assigned, in milliseconds.
    package static let sentHeader = "martlet-sent-at"
    /// A delay is measured from the record's timestamp if that is within this distance of the broker's clock, so that a
    /// retried batch gets the same due times. Otherwise it is measured from the broker's current time.
    private static let maxSkewMilliseconds: Int64 = 300_000
    /// Longer header values are invalid.
    private static let maxValueBytes = 64

    /// A delay header whose value is not a valid time or duration.
    package struct InvalidDelayHeader: Error, CustomStringConvertible {
        package let description: String

        fileprivate init(_ header: String, value: ByteSlice, expected: String) {
            description =
                "The header \(header) is '\(value.prefix(maxValueBytes).string.printable)'; expected \(expected)."
        }
    }

    /// Parses a `martlet-delay` value. Returns nil if it is invalid. `level0` means no delay, and a level above the
    /// highest is treated as the highest.
    package static func milliseconds(_ text: String) -> Int64? {
        if let number = Int64(text) { return number >= 0 ? number : nil }
        guard text.hasPrefix("level") else { return TimeExpression.duration(text)?.wholeMilliseconds }
        guard let level = Int(text.dropFirst(5)), level >= 0 else { return nil }
        return TimeExpression.rocketMqDelays.split(separator: ",").prefix(level).last.map { milliseconds(String($0)) }
            ?? 0
    }

    /// Returns when the record should be delivered, or nil if it requests no delay. `sent` is the timestamp that the
    /// producer assigned.
    package static func dueTime(of record: Record, sent: Timestamp, now: Timestamp) throws(InvalidDelayHeader)
        -> Timestamp?
    {
        if let value = record.header(deliverAtHeader) { return try time(value) }
        guard let value = record.header(delayHeader) else { return nil }
        guard let delay = text(value).flatMap(milliseconds) else {
            throw InvalidDelayHeader(
                delayHeader, value: value,
                expected: "a duration such as 30s or 2h, a number of milliseconds, or level1 to level18")
        }
        let isWithinSkew = (now.milliseconds - maxSkewMilliseconds...now.milliseconds + maxSkewMilliseconds).contains(
            sent.milliseconds)
        let start = max(0, isWithinSkew ? sent.milliseconds : now.milliseconds)
        return delay == 0 ? nil : Timestamp(milliseconds: start + min(delay, .max - start))
    }

    private static func time(_ value: ByteSlice) throws(InvalidDelayHeader) -> Timestamp {
        let expected = "milliseconds since 1970, or a time such as 2026-11-21T09:41:25Z"
        guard let text = text(value) else {
            throw InvalidDelayHeader(deliverAtHeader, value: value, expected: expected)
        }
        // Reject values that look like Unix seconds. As milliseconds they would be decades in the past, and the record
        // would be delivered immediately.
        if let number = Int64(text), number >= 0, !(1_000_000_000..<100_000_000_000).contains(number) {
            return Timestamp(milliseconds: number)
        }
        guard let time = TimeExpression.calendar(text.uppercased()) else {
            throw InvalidDelayHeader(deliverAtHeader, value: value, expected: expected)
        }
        // Round sub-millisecond precision up, so that the record is never delivered early.
        let subMillisecondDigits = text.drop { $0 != "." }.dropFirst().prefix(while: \.isNumber).dropFirst(3)
        return Timestamp(milliseconds: time.milliseconds + (subMillisecondDigits.contains { $0 != "0" } ? 1 : 0))
    }

    private static func text(_ value: ByteSlice) -> String? { value.count <= maxValueBytes ? value.string : nil }

    /// Returns the headers that a delayed record carries when it is delivered.
    package static func deliveryHeaders(of record: Record, sent: Timestamp) -> [RecordHeader] {
        var headers = record.headers.filter { $0.key != sentHeader && $0.key != delayedHeader }
        for index in headers.indices where headers[index].key == delayHeader || headers[index].key == deliverAtHeader {
            headers[index].key = delayedHeader
        }
        return headers + [RecordHeader(key: sentHeader, value: ByteSlice("\(sent.milliseconds)".utf8))]
    }
}

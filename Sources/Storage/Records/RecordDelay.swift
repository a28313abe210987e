// The headers by which a record asks to appear later, and those that it has when it appears.
//
//     martlet-deliver-at   Unix milliseconds, or a time of RFC 3339
//     martlet-delay        30s, 2h, a number of milliseconds, or level3 as in RocketMQ; `martlet-deliver-at` counts before it

package import Basics
import Bytes

package enum RecordDelay {
    package static let delayHeader = "martlet-delay"
    package static let timeHeader = "martlet-deliver-at"
    /// The new name of both: programs that copy records copy their headers, and the copy must not wait again.
    package static let delayedHeader = "martlet-delayed"
    /// The timestamp that the producer has given the record, in milliseconds.
    package static let sentHeader = "martlet-sent-at"
    /// A delay counts from the timestamp of its record if that differs from the clock by no more milliseconds. So a
    /// batch that is sent again has the same times.
    private static let maxSkew: Int64 = 300_000
    /// Longer values are none.
    private static let maxValue = 64

    /// A header whose value is no time.
    package struct Unreadable: Error, CustomStringConvertible {
        package let description: String

        fileprivate init(_ header: String, value: ByteSlice, expected: String) {
            description = "The header \(header) is '\(value.prefix(maxValue).string.printable)'; expected \(expected)."
        }
    }

    /// Parses the value of `martlet-delay`; nil if it is none.
    package static func milliseconds(_ text: String) -> Int64? {
        if let number = Int64(text) { return number >= 0 ? number : nil }
        guard text.hasPrefix("level") else { return TimeExpression.duration(text)?.wholeMilliseconds }
        guard let level = Int(text.dropFirst(5)), level >= 0 else { return nil }
        return TimeExpression.rocketMqDelays.split(separator: ",").prefix(level).last.map { milliseconds(String($0)) }
            ?? 0
    }

    /// When a record asks to appear, whose producer has given it the timestamp `sent`; nil if it asks for no delay.
    package static func due(of record: Record, sent: Timestamp, now: Timestamp) throws(Unreadable) -> Timestamp? {
        if let value = record.header(timeHeader) { return try time(value) }
        guard let value = record.header(delayHeader) else { return nil }
        guard let delay = text(value).flatMap(milliseconds) else {
            throw Unreadable(
                delayHeader, value: value,
                expected: "a time such as 30s or 2h, a number of milliseconds, or level1 to level18")
        }
        let isNear = (now.milliseconds - maxSkew...now.milliseconds + maxSkew).contains(sent.milliseconds)
        let start = max(0, isNear ? sent.milliseconds : now.milliseconds)
        return delay == 0 ? nil : Timestamp(milliseconds: start + min(delay, .max - start))
    }

    private static func time(_ value: ByteSlice) throws(Unreadable) -> Timestamp {
        let expected = "milliseconds since 1970, or a time such as 2026-11-21T09:41:25Z"
        guard let text = text(value) else { throw Unreadable(timeHeader, value: value, expected: expected) }
        // Seconds since 1970 would be a time long ago, and the record would appear at once.
        if let number = Int64(text), number >= 0, !(1_000_000_000..<100_000_000_000).contains(number) {
            return Timestamp(milliseconds: number)
        }
        guard let time = TimeExpression.calendar(text.uppercased()) else {
            throw Unreadable(timeHeader, value: value, expected: expected)
        }
        // What is finer than a millisecond must not make the record early.
        let finer = text.drop { $0 != "." }.dropFirst().prefix(while: \.isNumber).dropFirst(3)
        return Timestamp(milliseconds: time.milliseconds + (finer.contains { $0 != "0" } ? 1 : 0))
    }

    private static func text(_ value: ByteSlice) -> String? { value.count <= maxValue ? value.string : nil }

    /// The headers that a delayed record has when it appears.
    package static func laterHeaders(of record: Record, sent: Timestamp) -> [RecordHeader] {
        var headers = record.headers.filter { $0.key != sentHeader && $0.key != delayedHeader }
        for index in headers.indices where headers[index].key == delayHeader || headers[index].key == timeHeader {
            headers[index].key = delayedHeader
        }
        return headers + [RecordHeader(key: sentHeader, value: ByteSlice("\(sent.milliseconds)".utf8))]
    }
}

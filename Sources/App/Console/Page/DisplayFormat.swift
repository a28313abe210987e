// Human-readable formatting of numbers, sizes and times.

import Basics

enum DisplayFormat {
    /// `1234567` as `1,234,567`.
    static func count(_ number: some BinaryInteger) -> String {
        let digits = String(number.magnitude)
        var text = ""
        for (index, digit) in digits.enumerated() {
            if index > 0, (digits.count - index).isMultiple(of: 3) { text += "," }
            text.append(digit)
        }
        return (number < 0 ? "−" : "") + text
    }

    /// `3 records`, `1 record`.
    static func count(_ number: some BinaryInteger, singular: String, plural: String? = nil) -> String {
        "\(count(number)) \(number == 1 ? singular : plural ?? singular + "s")"
    }

    /// `1 record is pending`, `2 records are pending`.
    static func waiting(_ records: some BinaryInteger) -> String {
        count(records, singular: "record is pending", plural: "records are pending")
    }

    static func bytes(_ number: some BinaryInteger) -> String {
        guard number >= 1024 else { return "\(number) B" }
        var value = Double(number) / 1024
        var units = ["KiB", "MiB", "GiB", "TiB", "PiB"][...]
        while value >= 1000, units.count > 1 {
            value /= 1024
            units.removeFirst()
        }
        return "\(short(value)) \(units.first ?? "")"
    }

    /// Formats a per-second rate.
    static func rate(_ value: Double) -> String { value > 0 && value < 0.05 ? "< 0.1/s" : "\(short(value))/s" }

    /// Rounds to one decimal place below 100, and to an integer otherwise: `0.4`, `12`, `1,200`.
    static func short(_ value: Double) -> String {
        guard value.isFinite, value < 1e15 else { return "–" }
        if value >= 100 { return count(Int(value.rounded())) }
        let tenths = Int((value * 10).rounded())
        return tenths.isMultiple(of: 10) ? "\(tenths / 10)" : "\(tenths / 10).\(tenths % 10)"
    }

    /// Formats with up to three decimal places: `0.254`, `1,200`.
    static func exact(_ value: Double) -> String {
        guard value.isFinite, abs(value) < 1e15 else { return "–" }
        let thousandths = Int((abs(value) * 1000).rounded())
        var rest = String(String(thousandths % 1000 + 1000).dropFirst())[...]
        while rest.last == "0" { rest.removeLast() }
        return (value < 0 && thousandths > 0 ? "−" : "") + count(thousandths / 1000) + (rest.isEmpty ? "" : ".\(rest)")
    }

    /// Formats a configured duration without a trailing zero component: `7d`, `1d12h`.
    static func span(_ duration: Duration) -> String {
        let text = TimeExpression.text(duration)
        guard let end = ["00h", "00m", "00s"].first(where: { text.hasSuffix($0) && text.count > 3 }) else {
            return text.hasSuffix(".0s") ? "\(text.dropLast(3))s" : text
        }
        return String(text.dropLast(end.count))
    }

    /// Formats a UTC timestamp. Pass false for `withZone` if a heading already names the time zone.
    static func time(_ time: Timestamp, withZone: Bool = true) -> Html {
        guard time.milliseconds >= 0 else { return "–" }
        let text = TimeExpression.text(time)
        let readable = text.replacing("T", with: " ").replacing("Z", with: withZone ? " UTC" : "")
        return "<time datetime=\"\(text)\">\(readable)</time>"
    }
}

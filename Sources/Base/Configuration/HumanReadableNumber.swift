// Parses numbers with units or separators. Kafka accepts only plain numbers, so this is used to suggest the plain form
// in error messages.

/// A setting's unit, inferred from its name's suffix.
struct Unit {
    var name: String
    /// Its size in milliseconds or bytes.
    var size: Int
    var isTime: Bool

    /// Returns nil for settings without a unit, such as counts.
    init?(of key: String) {
        let times = [
            (".ms", "milliseconds", 1), (".millis", "milliseconds", 1), (".seconds", "seconds", 1000),
            (".secs", "seconds", 1000), (".minutes", "minutes", 60_000), (".hours", "hours", 3_600_000),
        ]
        if let time = times.first(where: { key.hasSuffix($0.0) }) {
            name = time.1
            size = time.2
            isTime = true
        } else if key.hasSuffix(".bytes") || key.hasSuffix(".bytes.per.second") || key.hasSuffix(".buffer.size") {
            name = "bytes"
            size = 1
            isTime = false
        } else {
            return nil
        }
    }
}

/// A number with an optional unit, such as `1.5 GB`, `7d` or `1_000`.
struct HumanReadableNumber {
    private var number: Double
    private var unit: String

    init?(_ text: String) {
        let text = text.replacing("−", with: "-").replacing("–", with: "-")
        let separators = " _'\u{a0}\u{202f}\u{2009}"
        let sign = text.hasPrefix("-") ? "-" : ""
        let rest = text.dropFirst(sign.count)
        let numericPrefix = rest.prefix {
            $0.isASCII && $0.isNumber || $0 == "." || $0 == "," || separators.contains($0)
        }
        var digits = numericPrefix.filter { !separators.contains($0) }
        // Commas and periods before groups of three digits are thousands separators, but a lone period is a decimal
        // point.
        for mark in [",", "."] as [Character] where digits.contains(mark) {
            let groups = digits.split(separator: mark, omittingEmptySubsequences: false)
            guard groups.dropFirst().allSatisfy({ $0.count == 3 }), mark == "," || groups.count > 2 else { continue }
            digits = groups.joined()
        }
        guard let number = Double(sign + digits) else { return nil }
        self.number = number
        unit = trimmed(rest.dropFirst(numericPrefix.count)).lowercased()
    }

    /// Converts the number to `target` units. Returns nil if the result is not an integer or the units are
    /// incompatible.
    func integerText(in target: Unit?) -> String? {
        var value = number
        if !unit.isEmpty {
            guard let target else { return nil }
            let units = target.isTime ? HumanReadableNumber.times : HumanReadableNumber.bytes
            guard let factor = units.first(where: { $0.names.contains(unit) })?.factor else { return nil }
            value = number * Double(factor) / Double(target.size)
        }
        // A Double cannot represent larger integers exactly.
        guard value == value.rounded(), abs(value) < 9e15 else { return nil }
        return Int(exactly: value).map(String.init)
    }

    private static let times: [(names: [String], factor: Int)] = [
        (["ms", "msec", "millis", "milliseconds"], 1), (["s", "sec", "secs", "second", "seconds"], 1000),
        (["m", "min", "mins", "minute", "minutes"], 60_000), (["h", "hr", "hrs", "hour", "hours"], 3_600_000),
        (["d", "day", "days"], 86_400_000), (["w", "week", "weeks"], 604_800_000),
    ]

    private static let bytes: [(names: [String], factor: Int)] = [
        (["b", "byte", "bytes"], 1), (["k", "kb", "kib"], 1 << 10), (["m", "mb", "mib"], 1 << 20),
        (["g", "gb", "gib"], 1 << 30), (["t", "tb", "tib"], 1 << 40),
    ]
}

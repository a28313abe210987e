// The values of `share.auto.offset.reset`: where a share group starts reading a partition for the first time.

package enum ShareOffsetResetStrategy: Hashable, Sendable {
    case earliest
    case latest
    /// The first record no older than the duration.
    case age(Duration)

    /// Parses `earliest`, `latest`, or `by_duration:` and a duration, such as `by_duration:PT1H`. Returns nil for any
    /// other text.
    package init?(_ text: String) {
        let prefix = "by_duration:"
        switch text {
        case "earliest": self = .earliest
        case "latest": self = .latest
        default:
            guard text.hasPrefix(prefix), let age = Duration(iso8601: text.dropFirst(prefix.count)), age >= .zero else {
                return nil
            }
            self = .age(age)
        }
    }
}

extension Duration {
    /// Parses the ISO 8601 format accepted by Java's `Duration.parse`, such as `P1DT2H30M` or `PT0.5S`.
    fileprivate init?(iso8601 text: Substring) {
        var rest = text.uppercased()[...]
        let isNegative = rest.first == "-"
        if isNegative || rest.first == "+" { rest.removeFirst() }
        guard rest.first == "P" else { return nil }
        let parts = rest.dropFirst().split(separator: "T", maxSplits: 1, omittingEmptySubsequences: false)
        guard parts.count == 2 ? !parts[1].isEmpty : !parts[0].isEmpty,
            let days = Duration.seconds(parts[0], units: [("D", 86400)]),
            let time = parts.count == 2 ? Duration.seconds(parts[1], units: [("H", 3600), ("M", 60), ("S", 1)]) : 0,
            !(days + time).isNaN
        else { return nil }
        // Clamp to about 30,000 years to avoid overflow.
        let seconds = min(max(isNegative ? -(days + time) : days + time, -1e12), 1e12)
        self = .milliseconds(Int64(seconds * 1000))
    }

    /// Sums number-and-unit components, which must appear in `units` order. Only seconds may be fractional.
    private static func seconds(_ text: Substring, units: [(name: Character, seconds: Double)]) -> Double? {
        var rest = text
        var sum = 0.0
        for unit in units {
            guard let end = rest.firstIndex(of: unit.name) else { continue }
            let number = rest[..<end]
            guard number.allSatisfy({ "0123456789+-".contains($0) || unit.name == "S" && $0 == "." }),
                let value = Double(number)
            else { return nil }
            sum += value * unit.seconds
            rest = rest[rest.index(after: end)...]
        }
        return rest.isEmpty ? sum : nil
    }
}

// Where a share group begins in a partition that it has not read yet: the values of `share.auto.offset.reset`.

package enum ShareStart: Hashable, Sendable {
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
    /// Parses what Java's `Duration.parse` takes, such as `P1DT2H30M` or `PT0.5S`.
    fileprivate init?(iso8601 text: Substring) {
        var rest = text.uppercased()[...]
        let isNegative = rest.first == "-"
        if isNegative || rest.first == "+" { rest.removeFirst() }
        guard rest.first == "P" else { return nil }
        let halves = rest.dropFirst().split(separator: "T", maxSplits: 1, omittingEmptySubsequences: false)
        guard halves.count == 2 ? !halves[1].isEmpty : !halves[0].isEmpty,
            let days = Duration.seconds(halves[0], units: [("D", 86400)]),
            let time = halves.count == 2 ? Duration.seconds(halves[1], units: [("H", 3600), ("M", 60), ("S", 1)]) : 0
        else { return nil }
        // Clamp to about 30,000 years to avoid overflow.
        let seconds = min(max(isNegative ? -(days + time) : days + time, -1e12), 1e12)
        self = .milliseconds(Int64(seconds * 1000))
    }

    /// Adds numbers that have units, in the order of `units`. Only seconds may have a fraction.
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

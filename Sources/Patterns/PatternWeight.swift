// What takes RE2 long to compile, counted before it begins: its time grows with the square of the places where a match can go two
// ways, and each Unicode class is hundreds of ranges. Counted repetitions are copies of what they repeat.

/// Reads an expression only as far as the weight needs it. RE2 says what is malformed.
struct PatternWeight {
    /// The greatest weight of an expression, which takes up to a tenth of a second to compile.
    static let max = 2000
    private static let ofUnicodeClass = 50

    /// The weight of what was read.
    private(set) var total = 0
    /// The weight of what a repetition would repeat.
    private var last = 0
    /// `total` at the begin of each open group.
    private var groups: [Int] = []
    private var rest: String.UnicodeScalarView.SubSequence

    init(_ text: String) {
        rest = text.unicodeScalars[...]
        while total <= PatternWeight.max, let scalar = rest.popFirst() {
            switch scalar {
            case "\\": readEscape()
            case "[": readClass()
            case "(": openGroup()
            case ")": last = total - (groups.popLast() ?? 0)
            case "?", "*", "+", "|": add(1)
            case "{": readCounts()
            default: last = 0
            }
        }
    }

    private mutating func add(_ weight: Int) {
        total += weight
        last += weight
    }

    /// Flags alone, as `(?i)`, are no group: a repetition behind them is for what stands before.
    private mutating func openGroup() {
        guard rest.first == "?" else { return groups.append(total) }
        rest = rest.dropFirst().drop { "imsU-".unicodeScalars.contains($0) }
        if rest.first == ")" { rest.removeFirst() } else { groups.append(total) }
    }

    private mutating func readEscape() {
        switch rest.popFirst() {
        case "p", "P": total += PatternWeight.ofUnicodeClass
        case "Q":
            while !rest.isEmpty, !rest.starts(with: "\\E".unicodeScalars) { rest.removeFirst() }
        default: break
        }
    }

    /// The signs in a class stand for themselves, and so does a `]` at its begin.
    private mutating func readClass() {
        last = 0
        if rest.first == "^" { rest.removeFirst() }
        if rest.first == "]" { rest.removeFirst() }
        while let scalar = rest.popFirst(), scalar != "]" {
            if scalar == "\\" { readEscape() }
            guard scalar == "[", rest.first == ":" else { continue }
            let name = rest.dropFirst().prefix(8).prefix { $0 != ":" }
            if rest[name.endIndex...].starts(with: ":]".unicodeScalars) { rest = rest[name.endIndex...].dropFirst(2) }
        }
    }

    /// `{3}`, `{3,}` or `{3,5}`. The library refuses counts above 1000.
    private mutating func readCounts() {
        let counts = rest.prefix(9).prefix { $0 != "}" }.split(separator: ",").compactMap { Int(String($0)) }
        guard let least = counts.first, let most = counts.last, 0 <= least, least <= most, most <= 1000 else { return }
        add(last * Swift.max(0, most - 1) + (most - least) + 1 + most / 10)
    }
}

// Estimates RE2's compilation cost in advance. Compile time is quadratic in the number of branch points, each Unicode
// class expands to hundreds of ranges, and counted repetitions copy their operand.

/// Parses only enough to estimate the cost. RE2 reports syntax errors.
struct PatternCost {
    /// The maximum allowed cost, which takes up to 100 ms to compile.
    static let max = 2000
    private static let unicodeClassCost = 50

    /// The cost accumulated so far.
    private(set) var total = 0
    /// The cost of the operand that a following repetition would apply to.
    private var operandCost = 0
    /// The value of `total` at the start of each open group.
    private var groups: [Int] = []
    private var rest: String.UnicodeScalarView.SubSequence

    init(_ text: String) {
        rest = text.unicodeScalars[...]
        while total <= PatternCost.max, let scalar = rest.popFirst() {
            switch scalar {
            case "\\": readEscape()
            case "[": readClass()
            case "(": openGroup()
            case ")": operandCost = total - (groups.popLast() ?? 0)
            case "?", "*", "+", "|": add(1)
            case "{": readRepetition()
            default: operandCost = 0
            }
        }
    }

    private mutating func add(_ cost: Int) {
        total += cost
        operandCost += cost
    }

    /// A flags-only construct such as `(?i)` is not a group; a repetition after it applies to the preceding operand.
    private mutating func openGroup() {
        guard rest.first == "?" else { return groups.append(total) }
        rest = rest.dropFirst().drop { "imsU-".unicodeScalars.contains($0) }
        if rest.first == ")" { rest.removeFirst() } else { groups.append(total) }
    }

    private mutating func readEscape() {
        switch rest.popFirst() {
        case "p", "P": total += PatternCost.unicodeClassCost
        case "Q":
            while !rest.isEmpty, !rest.starts(with: "\\E".unicodeScalars) { rest.removeFirst() }
        default: break
        }
    }

    /// Metacharacters are literal inside a character class, as is a leading `]`.
    private mutating func readClass() {
        operandCost = 0
        if rest.first == "^" { rest.removeFirst() }
        if rest.first == "]" { rest.removeFirst() }
        while let scalar = rest.popFirst(), scalar != "]" {
            if scalar == "\\" { readEscape() }
            guard scalar == "[", rest.first == ":" else { continue }
            let name = rest.dropFirst().prefix(8).prefix { $0 != ":" }
            if rest[name.endIndex...].starts(with: ":]".unicodeScalars) { rest = rest[name.endIndex...].dropFirst(2) }
        }
    }

    /// Parses `{3}`, `{3,}` or `{3,5}`. RE2 rejects counts above 1000.
    private mutating func readRepetition() {
        let counts = rest.prefix(9).prefix { $0 != "}" }.split(separator: ",").compactMap { Int(String($0)) }
        guard let minCount = counts.first, let maxCount = counts.last, 0 <= minCount, minCount <= maxCount,
            maxCount <= 1000
        else { return }
        add(operandCost * Swift.max(0, maxCount - 1) + (maxCount - minCount) + 1 + maxCount / 10)
    }
}

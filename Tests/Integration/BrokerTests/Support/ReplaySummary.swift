// Results of replayed conversations: the exchanges that went as with Kafka, and a reason for each difference.

import Bytes
import KafkaProtocol
import Testing

struct ReplaySummary {
    var conversations = 0
    private(set) var same = 0
    private var leftOut: [String: Int] = [:]
    private var explained: [String: Int] = [:]
    private var unexplained: [String] = []

    mutating func leaveOut(_ why: String) { leftOut[why, default: 0] += 1 }

    mutating func fail(_ turn: Golden.Turn, _ what: String) {
        unexplained.append("session \(turn.session) exchange \(turn.exchange) \(turn.name) v\(turn.version) \(what)")
    }

    /// Compares the response with the recorded one.
    mutating func take(_ exchange: Exchange, _ here: FieldDump, _ reasons: [Reason]) {
        take(exchange.turn, exchange.apiName, there: exchange.fields, here: here, reasons)
    }

    mutating func take(_ turn: Golden.Turn, _ api: String, there: FieldDump, here: FieldDump, _ reasons: [Reason]) {
        let found = Comparison(there, here).differences
        if found.isEmpty { same += 1 }
        // Differences beside or below a different error follow from it.
        let errors = found.filter(\.isOfError)
        let rest = found.filter { difference in !difference.isOfError && !errors.contains { difference.follows($0) } }
        var isCounted = false
        for difference in errors + rest {
            guard let reason = reasons.first(where: { $0.covers(api, difference) }) else {
                fail(turn, "\(api) \(difference.path): \(difference.text)")
                continue
            }
            guard !isCounted else { continue }
            isCounted = true
            explained["\(api): \(reason.why)", default: 0] += 1
        }
    }

    /// Prints the summary, and records an issue for each difference without a reason.
    func report() {
        let left = leftOut.sorted { ($1.value, $0.key) < ($0.value, $1.key) }.map { "\($0.key) \($0.value)" }
        print(
            "replay: \(conversations) conversations, \(same) exchanges as Kafka's,"
                + " \(explained.values.reduce(0, +)) that differ with a reason, \(leftOut.values.reduce(0, +)) left out:"
                + " \(left.joined(separator: ", "))")
        for (difference, count) in explained.sorted(by: { $0.key < $1.key }) { print("  \(count) × \(difference)") }
        for failure in unexplained { Issue.record("\(failure)") }
    }
}

// Tallies replayed exchanges: those that matched Kafka, differed for an allowed reason, were skipped, or failed.

import Bytes
import KafkaProtocol
import Testing

struct ReplaySummary {
    var sessions = 0
    private(set) var matching = 0
    private var skipped: [String: Int] = [:]
    private var explained: [String: Int] = [:]
    private var unexplained: [String] = []

    mutating func skip(_ reason: String) { skipped[reason, default: 0] += 1 }

    mutating func fail(_ requestFrame: Golden.SessionFrame, _ message: String) {
        unexplained.append(
            "session \(requestFrame.session) exchange \(requestFrame.exchange) \(requestFrame.name) v\(requestFrame.version) \(message)"
        )
    }

    /// Compares the response with the recorded one.
    mutating func compare(_ exchange: RecordedExchange, _ actual: FieldDump, _ reasons: [AllowedDifference]) {
        compare(exchange.requestFrame, exchange.apiName, recorded: exchange.fields, actual: actual, reasons)
    }

    mutating func compare(
        _ requestFrame: Golden.SessionFrame, _ api: String, recorded: FieldDump, actual: FieldDump,
        _ reasons: [AllowedDifference]
    ) {
        let found = ResponseComparison(recorded, actual).differences
        if found.isEmpty { matching += 1 }
        // Ignore differences that result from a different error code in the same or an enclosing struct.
        let errors = found.filter(\.isErrorCode)
        let rest = found.filter { difference in
            !difference.isErrorCode && !errors.contains { difference.isConsequence($0) }
        }
        var isCounted = false
        for difference in errors + rest {
            guard let reason = reasons.first(where: { $0.covers(api, difference) }) else {
                fail(requestFrame, "\(api) \(difference.path): \(difference.text)")
                continue
            }
            guard !isCounted else { continue }
            isCounted = true
            explained["\(api): \(reason.reason)", default: 0] += 1
        }
    }

    /// Prints the summary and records a test issue for each unexplained difference.
    func report() {
        let left = skipped.sorted { ($1.value, $0.key) < ($0.value, $1.key) }.map { "\($0.key) \($0.value)" }
        print(
            "replay: \(sessions) conversations, \(matching) exchanges as Kafka's,"
                + " \(explained.values.reduce(0, +)) that differ with a reason, \(skipped.values.reduce(0, +)) left out:"
                + " \(left.joined(separator: ", "))")
        for (difference, count) in explained.sorted(by: { $0.key < $1.key }) { print("  \(count) × \(difference)") }
        for failure in unexplained { Issue.record("\(failure)") }
    }
}

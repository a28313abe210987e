// Computes the settings of a topic restored from tiered storage: its saved settings, the lost cluster's broker defaults
// (`inherited`), and command-line overrides.
//
// If the saved `retention.ms` has already passed for the oldest records, it is extended to keep them for another seven
// to eight days. A `retention.ms` override is honored even then, with a warning. Retention that was not saved becomes
// unlimited (-1). A topic without tiered data (nil ID) gets only its saved settings, without overrides.

import Basics
import Configuration

struct RestoredSettings {
    private static let millisecondsPerDay: Int64 = 86_400_000

    private(set) var values: [String: String]
    /// Tells the operator how retention differs from before.
    private(set) var warning: String?

    /// `oldest` is the timestamp that retention uses for the oldest object. `overrides` come from the command line.
    init(_ topic: SavedTopic, oldest: Timestamp?, overrides: [String: String], now: Timestamp) {
        values = Dictionary(topic.settings.map { ($0.name, $0.value) }) { $1 }
        guard topic.id != nil else { return }
        // -2 makes local retention follow the total retention, and is the default.
        for (key, value) in topic.inherited where value != "-2" { values[key] = value }
        values["cleanup.policy"] = values["cleanup.policy"] ?? "delete"
        values.merge(overrides) { $1 }
        values["retention.bytes"] = values["retention.bytes"] ?? "-1"
        guard let retention = values["retention.ms"].flatMap(parseInteger).map(Int64.init) else {
            values["retention.ms"] = "-1"
            warning = "the original retention was not saved; using retention.ms=-1"
            return
        }
        guard retention >= 0, let oldest else { return }
        let age = now.milliseconds - oldest.milliseconds
        guard age > retention else {
            return
        }
        guard overrides["retention.ms"] == nil else {
            warning =
                "retention.ms=\(retention) will delete restored records, the oldest from \(TimeExpression.text(oldest))"
            return
        }
        let extended = (age / RestoredSettings.millisecondsPerDay + 8) * RestoredSettings.millisecondsPerDay
        values["retention.ms"] = "\(extended)"
        if values["remote.log.copy.disable"].map(isTrue) ?? false {
            values["local.retention.ms"] = "-2"
        } else if values["local.retention.ms"] ?? "-2" == "-2" {
            values["local.retention.ms"] = "\(retention)"
        }
        warning =
            """
            the original retention.ms=\(retention) would delete restored records; using \(extended), which keeps \
            them for another week
            """
    }
}

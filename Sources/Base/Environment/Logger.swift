// Structured logging to stderr. Each event is one line with a level, a component and key=value fields:
//
//     2026-11-21T09:15:38.123Z INFO broker started listeners=PLAINTEXT://127.0.0.1:9092 node=1

import Basics
import Synchronization

/// A thread-safe logger with per-component levels that can change at runtime (KIP-412). Repeated messages are
/// rate-limited, and the number suppressed is reported.
package final class Logger: Sendable {
    /// A message's severity or a component's threshold. Messages use only INFO through ERROR.
    package enum Level: String, CaseIterable, Sendable {
        case trace = "TRACE"
        case debug = "DEBUG"
        case info = "INFO"
        case warning = "WARN"
        case error = "ERROR"
        case fatal = "FATAL"

        private var rank: Int { Level.allCases.firstIndex(of: self) ?? 0 }

        func isBelow(_ other: Level) -> Bool { rank < other.rank }
    }

    /// Components with no explicit level inherit the root level.
    package static let root = "root"
    /// The components, except `root`.
    package static let components = [
        "broker", "bucket", "configuration", "connection", "controller", "coordinator", "fetch", "log", "metadata",
        "quorum", "quota", "replica", "share",
    ]

    private struct RateLimitState {
        var second: Int64 = 0
        var count = 0
        var dropped = 0
    }

    /// The maximum lines per second with the same component and message.
    private static let maxBurst = 10

    private let clock: any Clock
    private let sink: @Sendable (String) -> Void
    private let rates = Mutex([String: RateLimitState]())
    private let levels = Mutex([root: Level.info])

    package init(clock: any Clock, sink: @escaping @Sendable (String) -> Void) {
        self.clock = clock
        self.sink = sink
    }

    // MARK: Levels

    /// The minimum level logged for `component`.
    package func level(of component: String) -> Level {
        levels.withLock { levels in levels[component] ?? levels[Logger.root] ?? .info }
    }

    /// Sets the level of `component`. Nil reverts to the root level.
    package func setLevel(_ level: Level?, of component: String) {
        levels.withLock { $0[component] = level }
    }

    // MARK: Logging

    /// Logs at INFO. `atMostEvery` allows one line per interval; use it for events that clients can trigger at will.
    package func info(
        _ component: String, message: String, fields: [(String, String)] = [], atMostEvery interval: Duration? = nil
    ) {
        write(.info, component: component, message: message, fields: fields, interval: interval)
    }

    /// Logs at WARN. `bypassRateLimit` disables rate limiting. `atMostEvery` allows one line per interval; use it for
    /// events that clients can trigger at will.
    package func warning(
        _ component: String, message: String, fields: [(String, String)] = [], bypassRateLimit: Bool = false,
        atMostEvery interval: Duration? = nil
    ) {
        write(
            .warning, component: component, message: message, fields: fields, bypassRateLimit: bypassRateLimit,
            interval: interval)
    }

    package func error(
        _ component: String, message: String, fields: [(String, String)] = [], bypassRateLimit: Bool = false
    ) {
        write(.error, component: component, message: message, fields: fields, bypassRateLimit: bypassRateLimit)
    }

    /// Writes a preformatted line.
    package func write(_ line: String) { sink(line) }

    private func write(
        _ level: Level, component: String, message: String, fields: [(String, String)], bypassRateLimit: Bool = false,
        interval: Duration? = nil
    ) {
        guard !level.isBelow(self.level(of: component)) else { return }
        let time = clock.wallClock
        let kind = component + " " + message
        guard let dropped = bypassRateLimit ? 0 : admit(kind, second: time.milliseconds / 1000, interval: interval)
        else { return }
        var line = "\(TimeExpression.text(time)) \(level.rawValue) \(component) \(message)"
        for (key, value) in fields { line += " \(key)=\(Logger.quoted(value))" }
        if dropped > 0 { line += " left_out=\(dropped)" }
        sink(line + "\n")
    }

    /// Returns the number of lines suppressed before this one, or nil if this one is suppressed too.
    private func admit(_ kind: String, second: Int64, interval: Duration?) -> Int? {
        rates.withLock { rates in
            if rates.count > 1000 { rates = [:] }
            var rate = rates[kind] ?? RateLimitState()
            defer { rates[kind] = rate }
            let maxBurst = interval == nil ? Logger.maxBurst : 1
            let seconds = interval.map { max(1, $0.wholeMilliseconds / 1000) } ?? 1
            // A new period has begun, or the wall clock was set back.
            guard (rate.second..<rate.second + seconds).contains(second), rate.count > 0 else {
                let dropped = rate.dropped
                rate = RateLimitState(second: second, count: 1, dropped: 0)
                return dropped
            }
            rate.count += 1
            guard rate.count > maxBurst else { return 0 }
            rate.dropped += 1
            return nil
        }
    }

    /// Escapes a value, which may come from a client, to prevent log injection and terminal control sequences.
    private static func quoted(_ value: String) -> String {
        let value = value.printable
        // Compare scalars, because a delimiter followed by a combining mark is a different `Character`.
        let scalars = value.unicodeScalars
        guard value.isEmpty || scalars.contains(where: { $0 == " " || $0 == "\"" || $0 == "=" }) else { return value }
        return "\"" + String(String.UnicodeScalarView(scalars.map { $0 == "\"" ? "'" : $0 })) + "\""
    }
}

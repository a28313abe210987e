// Shows a long-running command's progress on one line of standard error: records, bytes and throughput. Callers disable
// the line if standard error is not a terminal or the input is interactive.
//
// Owner: the main thread. Other threads may call `clear`.

import Basics
import Bytes
import Reactor
import Synchronization

package final class ProgressMeter {
    private static let interval: Duration = .milliseconds(200)
    private static let eraseLine = "\r\u{1b}[K"
    private static let isOnScreen = Atomic<Bool>(false)

    private let isShown: Bool
    private let clock = SystemClock()
    private let start: Instant
    private var lastShown: Instant
    private var records = 0
    private var bytes = 0

    package init(isShown: Bool) {
        self.isShown = isShown
        start = clock.now
        lastShown = start
    }

    /// Counts processed records and updates the line periodically.
    package func add(records: Int, bytes: Int) {
        self.records += records
        self.bytes += bytes
        update { ProgressMeter.line(records: self.records, bytes: self.bytes, after: lastShown - start) }
    }

    /// Displays the result of `text`, at most once per `interval`.
    package func update(_ text: () -> String) {
        guard isShown else { return }
        let now = clock.now
        guard now - lastShown >= ProgressMeter.interval else { return }
        lastShown = now
        ProgressMeter.showLine(text())
    }

    /// Erases the line.
    package func end() { ProgressMeter.clear() }

    /// Erases the line before other output.
    package static func clear() {
        if isOnScreen.exchange(false, ordering: .relaxed) { show(eraseLine) }
    }

    /// Replaces the line.
    package static func showLine(_ text: String) {
        isOnScreen.store(true, ordering: .relaxed)
        show(eraseLine + text)
    }

    private static func show(_ text: String) { try? StandardStream.error.write(ByteSlice(text.utf8)) }

    /// Formats a progress line such as `120000 records 118.3 MB 45.1 MB/s`.
    static func line(records: Int, bytes: Int, after elapsed: Duration) -> String {
        let milliseconds = max(1, Int(clamping: elapsed.wholeMilliseconds))
        let rate = bytes * 1000 / milliseconds
        return "\(records) records  \(megabytes(bytes)) MB  \(megabytes(rate)) MB/s"
    }

    /// Formats a size such as `12 bytes`, `3.4 kB` or `1.2 MB`.
    package static func size(_ bytes: Int) -> String {
        switch bytes {
        case 1: "1 byte"
        case ..<1000: "\(bytes) bytes"
        case ..<1_000_000: "\((bytes + 50) / 1000).\((bytes + 50) / 100 % 10) kB"
        default: "\(megabytes(bytes)) MB"
        }
    }

    /// Formats a byte count as megabytes with one decimal place.
    private static func megabytes(_ bytes: Int) -> String {
        let tenths = (bytes + 50_000) / 100_000
        return "\(tenths / 10).\(tenths % 10)"
    }
}

import Basics
import Environment
import Synchronization
import Testing

private struct StoppedClock: Clock {
    let now = Instant(nanoseconds: 0)
    let wallClock = Timestamp(milliseconds: 1_795_255_538_123)
}

@Suite struct LoggerTests {
    private func line(_ value: String) -> String {
        let lines = Mutex("")
        Logger(clock: StoppedClock()) { line in lines.withLock { $0 += line } }.info(
            "quota", message: "throttled a client", fields: [("client", value)])
        return lines.withLock { $0 }
    }

    @Test func `a log line has a timestamp, level, component and key-value fields`() {
        #expect(line("a") == "2026-11-21T10:05:38.123Z INFO quota throttled a client client=a\n")
        #expect(line("").hasSuffix(" client=\"\"\n"))
        #expect(line("a b=\"c\"").hasSuffix(" client=\"a b='c'\"\n"))
    }

    /// Client IDs are untrusted input.
    @Test(arguments: [
        ("x\u{1b}[2J", "x\\u{1b}[2J"), ("x\rbroker", "x\\rbroker"), ("x\r\ny", "x\\r\\ny"), ("x\u{9b}2J", "x\\u{9b}2J"),
        ("x\u{202e}y", "x\\u{202e}y"), ("x \u{301}level=y", "\"x \u{301}level=y\""),
        ("a\"\u{301} b", "\"a'\u{301} b\""),
    ])
    func `a value cannot inject terminal escapes or newlines`(value: String, written: String) {
        #expect(line(value).utf8.suffix(written.utf8.count + 9).elementsEqual(" client=\(written)\n".utf8))
    }
}

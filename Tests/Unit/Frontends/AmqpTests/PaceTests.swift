import Amqp
import Basics
import Testing

/// A program that publishes on its channels in turn. A confirm takes 1 ms, and 6 ms if the message waits.
private struct Publisher {
    /// Microseconds between two publishes.
    var gap: Int64 = 200
    /// Messages of all channels that may be unconfirmed.
    var window = Int.max
    /// It rests for a tenth of a second after each so many messages.
    var jobSize = Int.max
    /// The microsecond from which each channel is used.
    var starts: [Int64] = [0]

    /// Returns the messages of ten seconds, and those of them that have waited.
    func run(mayWait: Bool = true) -> (sent: Int, waited: Int) {
        var paces = starts.map { _ in AdaptiveLinger() }
        var open = [(end: Int64, channel: Int)]()
        var sent = 0
        var waited = 0
        var time = Int64(0)
        var lastWait = Instant(nanoseconds: 0)
        while time < 10_000_000 {
            if open.count >= window { time = max(time, open.map(\.end).min() ?? 0) }
            open.removeAll { $0.end <= time }
            let now = Instant(nanoseconds: 1_234_000_000 + time * 1000)
            let channel = sent % starts.count { $0 <= time }
            let isEarly = open.contains { $0.channel == channel }
            let waits = paces[channel].shouldLinger(at: now, isPipelined: isEarly, lastWait: lastWait) && mayWait
            if waits {
                waited += 1
                lastWait = now
            }
            open.append((time + (waits ? 6000 : 1000), channel))
            sent += 1
            time += (sent % jobSize == 0 ? 100_000 : gap)
        }
        return (sent, waited)
    }
}

@Suite struct PaceTests {
    @Test(arguments: [[0], [0, 150_000]] as [[Int64]])
    func `nearly all of a stream waits`(starts: [Int64]) {
        let (sent, waited) = Publisher(starts: starts).run()
        #expect(sent == 50_000)
        #expect(waited * 10 > sent * 7)
    }

    @Test func `slow streams, bursts, and who waits for each confirm never wait`() {
        for publisher in [
            Publisher(gap: 600), Publisher(gap: 20, window: 20, jobSize: 300), Publisher(gap: 20, window: 1),
        ] {
            #expect(publisher.run().waited == 0, "\(publisher)")
        }
    }

    @Test(arguments: [[0], [0, 150_000]] as [[Int64]])
    func `a publisher with a small window keeps nine tenths of its rate, also on several channels`(starts: [Int64]) {
        let publisher = Publisher(window: 12, starts: starts)
        let free = publisher.run(mayWait: false)
        let found = publisher.run()
        #expect(found.waited > 0)
        #expect(found.sent * 10 > free.sent * 9)
    }
}

import Basics
import QueueEngine
import Testing

/// A simulated publisher that uses its channels round-robin. A confirm takes 1 ms, or 6 ms if the message lingers.
private struct Publisher {
    /// Microseconds between two publishes.
    var gap: Int64 = 200
    /// The maximum number of unconfirmed messages across all channels.
    var window = Int.max
    /// The number of messages after which the publisher pauses for 100 ms.
    var burstSize = Int.max
    /// The time at which each channel is first used, in microseconds.
    var starts: [Int64] = [0]

    /// Simulates ten seconds and returns how many messages were sent and how many lingered.
    func run(allowsLinger: Bool = true) -> (sent: Int, waited: Int) {
        var lingers = starts.map { _ in AdaptiveLinger() }
        var unconfirmed = [(end: Int64, channel: Int)]()
        var sent = 0
        var waited = 0
        var time = Int64(0)
        var lastWait = Instant(nanoseconds: 0)
        while time < 10_000_000 {
            if unconfirmed.count >= window { time = max(time, unconfirmed.map(\.end).min() ?? 0) }
            unconfirmed.removeAll { $0.end <= time }
            let now = Instant(nanoseconds: 1_234_000_000 + time * 1000)
            let channel = sent % starts.count { $0 <= time }
            let isPipelined = unconfirmed.contains { $0.channel == channel }
            let waits =
                lingers[channel].shouldLinger(at: now, isPipelined: isPipelined, lastLingerTime: lastWait)
                && allowsLinger
            if waits {
                waited += 1
                lastWait = now
            }
            unconfirmed.append((time + (waits ? 6000 : 1000), channel))
            sent += 1
            time += (sent % burstSize == 0 ? 100_000 : gap)
        }
        return (sent, waited)
    }
}

/// Tests that `AdaptiveLinger` batches fast streams without slowing down publishers that wait for confirms.
@Suite struct AdaptiveLingerTests {
    @Test(arguments: [[0], [0, 150_000]] as [[Int64]])
    func `most messages of a fast stream linger`(starts: [Int64]) {
        let (sent, waited) = Publisher(starts: starts).run()
        #expect(sent == 50_000)
        #expect(waited * 10 > sent * 7)
    }

    @Test func `slow, bursty and synchronous publishers never linger`() {
        for publisher in [
            Publisher(gap: 600), Publisher(gap: 20, window: 20, burstSize: 300), Publisher(gap: 20, window: 1),
        ] {
            #expect(publisher.run().waited == 0, "\(publisher)")
        }
    }

    @Test(arguments: [[0], [0, 150_000]] as [[Int64]])
    func `a small confirm window keeps 90 percent of its rate, even across channels`(starts: [Int64]) {
        let publisher = Publisher(window: 12, starts: starts)
        let baseline = publisher.run(allowsLinger: false)
        let found = publisher.run()
        #expect(found.waited > 0)
        #expect(found.sent * 10 > baseline.sent * 9)
    }
}

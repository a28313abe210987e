// Tests the request latency histograms that each event loop keeps.

import Basics
import KafkaAdminApi
import KafkaApi
import KafkaProtocol
import Monitoring
import Testing

@Suite struct RequestTimesTests {
    private let start = Instant(nanoseconds: 1_000)

    @Test func `group, commit and inter-broker APIs are aggregated by request kind`() {
        func kind(_ key: ApiKey) -> RequestKind? { ApiTable.complete[key]?.traits.kind }
        #expect(kind(.shareGroupHeartbeat) == .group && kind(.txnOffsetCommit) == .commit)
        let nodes: [ApiKey] = [
            .writeTxnMarkers, .initializeShareGroupState, .readShareGroupState, .writeShareGroupState,
            .deleteShareGroupState, .readShareGroupStateSummary,
        ]
        #expect(nodes.allSatisfy { kind($0) == .node })
    }

    @Test func `a request in a short loop iteration is recorded with zero latency`() {
        var times = RequestTimes()
        times.finishedImmediately(.produce, at: start)
        times.iterationEnded(start, end: start + .microseconds(900))
        #expect(times.histogram(.produce).counts[0] == 1 && times.histogram(.produce).sum == 0)
        #expect(times.histogram(.fetch).count == 0)
    }

    @Test func `requests in a long loop iteration are recorded with its duration`() {
        var times = RequestTimes()
        times.finishedImmediately(.produce, at: start)
        times.iterationEnded(start, end: start)
        let next = start + .seconds(1)
        for _ in 0..<3 { times.finishedImmediately(.produce, at: next) }
        times.iterationEnded(next, end: next + .milliseconds(200))
        let whole = times.histogram(.produce)
        let local = times.histogram(.produce, phase: .local)
        #expect(whole.count == 4 && whole.counts[0] == 1 && whole.sum == 600_000_000)
        #expect(local.counts == whole.counts && times.histogram(.produce, phase: .remote).counts[0] == 4)
    }

    @Test func `bucket counts sampled in mid-iteration never decrease later`() {
        var times = RequestTimes()
        times.finishedImmediately(.fetch, at: start)
        let before = times.excludingIteration(from: start).histogram(.fetch)
        times.iterationEnded(start, end: start + .seconds(2))
        let after = times.excludingIteration(from: start + .seconds(2)).histogram(.fetch)
        #expect(zip(before.counts, after.counts).allSatisfy { $0 <= $1 } && after.count == 1)
    }

    @Test func `a request's phases add up to its total latency`() {
        var times = RequestTimes()
        times.finished(
            .produce, queue: .milliseconds(1), local: .milliseconds(2), remote: .milliseconds(40),
            send: .milliseconds(5))
        #expect(times.histogram(.produce).sum == 48_000_000)
        #expect(
            RequestPhase.allCases.map { times.histogram(.produce, phase: $0).sum } == [
                1_000_000, 2_000_000, 40_000_000, 5_000_000,
            ])
    }

    @Test func `quantiles stay within the bucket bounds`() throws {
        var histogram = Histogram()
        #expect(histogram.seconds(ofQuantile: 0.5) == nil)
        histogram.add(.milliseconds(1), count: 99)
        histogram.add(.seconds(60))
        #expect(try #require(histogram.seconds(ofQuantile: 0.5)) <= 0.001)
        #expect(histogram.seconds(ofQuantile: 1) == 10)
    }
}

// One event loop's AMQP counters since startup.

import Bytes
import Basics
import Monitoring

struct EngineStatistics {
    /// By `AmqpSample.Event.rawValue`.
    private var meters = AmqpSample.Event.allCases.map { _ in Meter() }
    /// The number of published bodies in each bucket of `AmqpSample.sizeBounds`.
    private var sizes = AmqpSample.sizeBounds.map { _ in 0 }
    private var sizeSum = 0

    subscript(event: AmqpSample.Event) -> Meter { meters[event.rawValue] }

    mutating func count(_ event: AmqpSample.Event, count: Int = 1, at now: Instant) {
        meters[event.rawValue].add(count, at: now)
    }

    mutating func countReceived(_ run: RoutedRun, isForConfirm: Bool, at now: Instant) {
        count(.received, count: run.messages.count, at: now)
        count(.routed, count: run.messages.count * run.route.queues.count, at: now)
        if isForConfirm { count(.receivedForConfirm, count: run.messages.count, at: now) }
        let bounds = AmqpSample.sizeBounds
        for message in run.messages {
            let size = message.body.count
            sizes[bounds.firstIndex { size <= $0 } ?? sizes.count - 1] += 1
            sizeSum += size
        }
    }

    /// A sample with only the counters filled in.
    var sample: AmqpSample {
        var sample = AmqpSample()
        sample.sizes = sizes
        sample.sizeSum = sizeSum
        for event in AmqpSample.Event.allCases { sample.events[event] = self[event].count }
        return sample
    }
}

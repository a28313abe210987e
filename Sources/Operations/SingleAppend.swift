// The usual append: one valid batch for one partition, with nothing to ask or to split before the log takes it. It needs this one object,
// and no list and no closure of its own. `AppendOperation` does all others.

import Basics
package import Environment
import Log
package import Records
package import Replicas
package import Replication
import Synchronization

/// The one who waits for a `SingleAppend`.
package protocol SingleAppendCaller: Caller {
    /// Called once, in the loop of the caller.
    func finish(_ append: SingleAppend, with outcome: AppendOutcome)
}

package final class SingleAppend: Sendable {
    private enum Stage {
        case queued
        /// Written. It waits for the in-sync replicas or for a sync, until the timer fires.
        case waiting(TimerToken)
        case finished
    }

    package let topic: TopicView
    package let partition: Int32
    /// -1: the in-sync replicas must have the batch; 1 and 0: the leader.
    package let acks: Int16
    /// For how long the client should send nothing, since a disk gets full.
    package let throttleTime: Duration
    private let timeoutMs: Int32
    private let appendTime: Timestamp
    private let loop: any EventLoop
    private let caller: Confined<any SingleAppendCaller>
    /// Only `loop` takes the lock.
    private let stage = Mutex(Stage.queued)

    /// Queues `batch` in the append lane. Returns false, and does nothing, if it is of a transaction, or has a delay or an expiry.
    package static func start(
        _ batch: RecordBatch, to replica: Partition, of topic: TopicView, acks: Int16, timeoutMs: Int32,
        for caller: any SingleAppendCaller, on loop: any EventLoop
    ) -> Bool {
        guard !batch.header.isTransactional, !batch.hasDelay, !batch.hasTtl else { return false }
        let append = SingleAppend(batch, replica, topic, acks, timeoutMs, caller, loop)
        replica.append(AppendRequest(batch, acks: acks) { append.handle($0) }, on: loop)
        return true
    }

    private init(
        _ batch: RecordBatch, _ replica: Partition, _ topic: TopicView, _ acks: Int16, _ timeoutMs: Int32,
        _ caller: any SingleAppendCaller, _ loop: any EventLoop
    ) {
        (self.topic, partition, self.acks, self.timeoutMs) = (topic, replica.id.partition, acks, timeoutMs)
        (throttleTime, appendTime) = (replica.folder.throttleProducer(), batch.appendTime)
        (self.loop, self.caller) = (loop, Confined(caller, to: loop))
    }

    /// On any thread. The end may overtake the word that the batch is parked.
    private func handle(_ progress: AppendProgress) {
        guard loop.isInside else { return loop.post { self.handle(progress) } }
        switch progress {
        case .parked: startWaiting()
        case .done(let result): finish(AppendOutcome(result, appendTime: appendTime))
        }
    }

    private func startWaiting() {
        guard case .queued = stage.withLock({ $0 }) else { return }
        caller.value.waitsForOthers()
        let timer = loop.schedule(at: loop.now + .milliseconds(Int64(max(0, timeoutMs)))) { self.finish(.failed(.timedOut)) }
        stage.withLock { $0 = .waiting(timer) }
    }

    /// The first outcome counts.
    private func finish(_ outcome: AppendOutcome) {
        switch stage.withLock({ exchange(&$0, with: .finished) }) {
        case .queued: break
        case .waiting(let timer): loop.cancel(timer)
        case .finished: return
        }
        if case .failed = outcome { topic.replicas[partition]?.traffic.failedAppend() }
        caller.value.finish(self, with: outcome)
    }
}

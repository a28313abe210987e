// The produce fast path: one valid batch for one partition, with no transaction check or delayed records. It needs only
// this object, without arrays or stored closures. `AppendOperation` handles all other cases.

import Basics
package import Environment
import Log
package import Partitions
package import Records
package import ReplicaManagement
import Synchronization

/// Receives the outcome of a `SingleAppend`.
package protocol SingleAppendCaller: Caller {
    /// Called once, on the caller's event loop.
    func finish(_ append: SingleAppend, with outcome: AppendOutcome)
}

package final class SingleAppend: Sendable {
    private enum Stage {
        case queued
        /// Written, and waiting for replication or fsync. The timer is the request timeout.
        case waiting(TimerToken)
        case finished
    }

    package let topic: TopicView
    package let partition: Int32
    /// -1 waits for the in-sync replicas; 1 and 0 only for the leader.
    package let acks: Int16
    /// How long to throttle the client because a disk is filling up.
    package let throttleTime: Duration
    private let timeoutMs: Int32
    private let appendTime: Timestamp
    private let loop: any EventLoop
    private let caller: Confined<any SingleAppendCaller>
    /// Only `loop` takes the lock.
    private let stage = Mutex(Stage.queued)

    /// Queues `batch` for appending. Returns false, doing nothing, if it is transactional or has a delay or TTL.
    package static func start(
        _ batch: RecordBatch, to replica: Partition, of topic: TopicView, acks: Int16, timeoutMs: Int32,
        for caller: any SingleAppendCaller, on loop: any EventLoop
    ) -> Bool {
        guard !batch.header.isTransactional, !batch.hasDelay, !batch.hasTtl else { return false }
        let append = SingleAppend(
            batch, replica: replica, topic: topic, acks: acks, timeoutMs: timeoutMs, caller: caller, loop: loop)
        replica.append(AppendRequest(batch, acks: acks) { append.handle($0) }, on: loop)
        return true
    }

    private init(
        _ batch: RecordBatch, replica: Partition, topic: TopicView, acks: Int16, timeoutMs: Int32,
        caller: any SingleAppendCaller, loop: any EventLoop
    ) {
        self.topic = topic
        partition = replica.id.partition
        self.acks = acks
        self.timeoutMs = timeoutMs
        throttleTime = replica.directory.throttleProducer()
        appendTime = batch.appendTime
        self.loop = loop
        self.caller = Confined(caller, to: loop)
    }

    /// `.parked` means that the batch is written and awaits replication or a sync; only then does the timeout start.
    /// May be called from any thread, so `.done` can arrive before `.parked`.
    private func handle(_ progress: AppendProgress) {
        guard loop.isInside else { return loop.post { self.handle(progress) } }
        switch progress {
        case .parked: startWaiting()
        case .done(let result): finish(AppendOutcome(result, appendTime: appendTime))
        }
    }

    private func startWaiting() {
        guard case .queued = stage.withLock({ $0 }) else { return }
        caller.value.startRemoteTime()
        let timer = loop.schedule(at: loop.now + .milliseconds(Int64(max(0, timeoutMs)))) {
            self.finish(.failed(.timedOut))
        }
        stage.withLock { $0 = .waiting(timer) }
    }

    /// Ignores all but the first outcome.
    private func finish(_ outcome: AppendOutcome) {
        switch stage.withLock({ exchange(&$0, with: .finished) }) {
        case .queued: break
        case .waiting(let timer): loop.cancel(timer)
        case .finished: return
        }
        if case .failed = outcome { topic.replicas[partition]?.traffic.recordFailedAppend() }
        caller.value.finish(self, with: outcome)
    }
}

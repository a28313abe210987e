// Deletes what queues have done, each second. The leader raises the log start offset to what no group needs, followers
// learn it with their fetches, and each replica removes the segments below it.

import Basics
import Configuration
import Environment
import Log
import Partitions
import Synchronization

extension LocalReplicas {
    /// An active segment with deleted records and more bytes than this is rolled after `staleTime`: else each quiet
    /// queue would keep a whole segment of done records. A disk that lacks space does not wait.
    private static let maxStaleBytes = 64 << 10
    private static let staleTime = Duration.seconds(60)
    private static let maxRolls = 100

    /// On the pool; `loop` writes the appends that wait while a segment rolls. Does nothing while logs are checked
    /// already.
    func deleteCompletedRecords(in view: ClusterView, appendingOn loop: any EventLoop) {
        _ = maintenance.passLock.withLockIfAvailable { _ in
            let queues = view.byId.values.compactMap { $0.configuration.queue.isQueue ? $0.replicas[0] : nil }
            let stale = findStale(queues)
            let due = queues.filter {
                stale.contains($0.topicId) || $0.hasCompletedRecords || $0.log.hasSegmentsBelowStart
            }
            let shortened = due.sorted { $0.id < $1.id }.filter { queue in
                logFailure("cannot delete the done records of a queue", id: queue.id) { () throws(StorageError) in
                    try shorten(queue, rolls: stale.contains(queue.topicId), loop: loop)
                } == true
            }
            for directory in directories {
                let here = shortened.filter { $0.directory === directory.health }
                if !here.isEmpty { removeSegments(of: here, in: directory, areDone: true) }
            }
        }
    }

    /// Returns whether segments can go.
    private func shorten(_ queue: Partition, rolls: Bool, loop: any EventLoop) throws(StorageError) -> Bool {
        if rolls { _ = try queue.rollIfIdle(appendingOn: loop) }
        let end = queue.log.endOffset
        // The log is synced first, so that its durable end cannot lie below the new start.
        try queue.log.sync()
        if let done = queue.deletableEnd { queue.log.advanceStart(to: min(done, end)) }
        return queue.log.hasSegmentsBelowStart
    }

    /// Returns the queues whose active segments are rolled now.
    private func findStale(_ queues: [Partition]) -> Set<Uuid> {
        let now = environment.clock.now
        return staleSegments.withLock { known in
            var found: [Uuid: (base: Offset, since: Instant)] = [:]
            var urgent: Set<Uuid> = []
            for queue in queues {
                let view = queue.log.view
                guard view.activeSize > LocalReplicas.maxStaleBytes, view.startOffset > view.active.base else {
                    continue
                }
                let before = known[queue.topicId].flatMap { $0.base == view.active.base ? $0 : nil }
                found[queue.topicId] = before ?? (view.active.base, now)
                if queue.directory.lacksSpace { urgent.insert(queue.topicId) }
            }
            known = found
            let due = found.filter { urgent.contains($0.key) || now - $0.value.since >= LocalReplicas.staleTime }
            return Set(
                due.sorted { ($0.value.since, $0.key) < ($1.value.since, $1.key) }.prefix(LocalReplicas.maxRolls).map(
                    \.key))
        }
    }
}

extension Partition {
    fileprivate var hasCompletedRecords: Bool { deletableEnd.map { $0 > log.startOffset } ?? false }
}

extension PartitionLog {
    fileprivate var hasSegmentsBelowStart: Bool {
        let view = view
        return view.segments.count > 1 && view.segments[1].base <= view.startOffset
    }
}

extension BacklogRules {
    /// Nil if no group must do the records of the topic.
    init?(_ queue: QueueConfiguration, ofTopic name: String) {
        let groups = queue.groups(ofTopic: name)
        guard !groups.isEmpty else { return nil }
        self.init(
            groups: groups, maxRecords: queue.rejectsOnOverflow ? queue.maxRecords : nil,
            maxBytes: queue.rejectsOnOverflow ? queue.maxBytes : nil)
    }
}

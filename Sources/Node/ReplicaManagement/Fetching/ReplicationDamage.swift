// Finds and tracks the places in this node's logs that followers cannot replicate.
//
// A leader sends records with `sendfile`, so it does not see damage that appears after a batch was verified, and a read
// error only closes the connection. The follower then fetches the same offset again, whichever software it runs. A
// repeated fetch therefore makes the leader read and verify what it has sent, as does a fetch that fails.
//
// A finding is verified again periodically, and ends when the batch is readable or no longer part of the log.
//
// Thread-safe. Logs are read on the thread pool, one at a time.

package import Basics
import Environment
package import Log
import MetadataService
package import Partitions
import Records
import Synchronization

package final class ReplicationDamage: Sendable {
    /// The first batch of a log that a follower needs and cannot get.
    package struct Finding: Sendable {
        package let replica: Partition
        package let offset: Offset
        package let error: StorageError

        /// Whether the disk returns an error, as opposed to wrong bytes.
        package var isReadError: Bool { if case .file = error { true } else { false } }
    }

    private struct FetchKey: Hashable {
        let partition: TopicPartition
        let follower: NodeId
    }

    private struct RepeatedFetch {
        let offset: Offset
        var count = 0
        var lastSeen: Instant
        var nextCheck: Instant
    }

    private struct Check {
        let replica: Partition
        let offset: Offset
        let byteCount: Int
    }

    private struct State {
        var fetches: [FetchKey: RepeatedFetch] = [:]
        var queued: [TopicPartition: Check] = [:]
        var isChecking = false
        var findings: [TopicPartition: Finding] = [:]
    }

    static let recheckInterval = Duration.seconds(5)
    /// A lost connection or a leader change also repeats a fetch, but only once.
    private static let suspiciousFetchCount = 3
    /// Limits the reads for a follower that is stuck for its own reasons, such as a full disk.
    private static let minCheckInterval = Duration.seconds(30)
    private static let fetchRetention = Duration.seconds(120)

    private let node: NodeContext
    private let local: LocalReplicas
    private let state = Mutex(State())

    init(node: NodeContext, local: LocalReplicas) {
        self.node = node
        self.local = local
    }

    package var findings: [Finding] {
        state.withLock { $0.findings }.values.sorted { $0.replica.id < $1.replica.id }
    }

    /// Records a fetch that has not shown any progress: it failed, or got `byteCount` bytes that the follower may have
    /// received before.
    package func recordFetch(by follower: NodeId, of replica: Partition, at offset: Offset, byteCount: Int) {
        let now = node.environment.clock.now
        let key = FetchKey(partition: replica.id, follower: follower)
        let isDue = state.withLock { state in
            let previous = state.fetches[key].flatMap { $0.offset == offset ? $0 : nil }
            var fetch = previous ?? RepeatedFetch(offset: offset, lastSeen: now, nextCheck: now)
            fetch.count += 1
            fetch.lastSeen = now
            let isDue = fetch.count >= ReplicationDamage.suspiciousFetchCount && now >= fetch.nextCheck
            if isDue { fetch.nextCheck = now + ReplicationDamage.minCheckInterval }
            state.fetches[key] = fetch
            return isDue
        }
        if isDue { enqueue(Check(replica: replica, offset: offset, byteCount: max(1, byteCount))) }
    }

    /// Verifies the findings again, and forgets old fetches.
    func recheck() {
        let now = node.environment.clock.now
        state.withLock { $0.fetches = $0.fetches.filter { now - $0.value.lastSeen < ReplicationDamage.fetchRetention } }
        for finding in findings { enqueue(Check(replica: finding.replica, offset: finding.offset, byteCount: 1)) }
    }

    private func enqueue(_ check: Check) {
        let wasChecking = state.withLock { state in
            if state.queued[check.replica.id] == nil { state.queued[check.replica.id] = check }
            return exchange(&state.isChecking, with: true)
        }
        if !wasChecking { node.environment.pool(for: .maintenance).run { self.runNextCheck() } }
    }

    private func runNextCheck() {
        let check = state.withLock { state in
            let next = state.queued.keys.min().flatMap { state.queued.removeValue(forKey: $0) }
            state.isChecking = next != nil
            return next
        }
        guard let check else { return }
        if let finding = verify(check) { record(finding) } else { clear(after: check) }
        node.environment.pool(for: .maintenance).run { self.runNextCheck() }
    }

    /// Reads the checked range, and halves the read size after each error until it has isolated the batch.
    private func verify(_ check: Check) -> Finding? {
        let replica = check.replica
        guard local.state.withLock({ $0.replicas[replica.id]?.partition === replica }) else { return nil }
        var offset = check.offset
        var remainingBytes = check.byteCount
        var readSize = check.byteCount
        while remainingBytes > 0, offset >= replica.log.localStartOffset {
            do throws(StorageError) {
                let batches = try replica.log.batches(from: offset, maxBytes: min(readSize, remainingBytes))
                if batches.first?.header.baseOffset != offset { try verifyBatch(after: offset + -1, in: replica.log) }
                guard let last = batches.last else { return nil }
                if let finding = findWrongPosition(in: batches, of: replica, from: offset) { return finding }
                offset = last.header.nextOffset
                remainingBytes -= batches.reduce(0) { $0 + $1.header.byteCount }
            } catch .closed, .notDownloaded {
                return nil
            } catch {
                guard readSize > 1 else { return Finding(replica: replica, offset: offset, error: error) }
                readSize /= 2
            }
        }
        return nil
    }

    /// Reads the batch that is stored after the one at `offset`. A lookup would skip it if its offset is too low.
    private func verifyBatch(after offset: Offset, in log: PartitionLog) throws(StorageError) {
        guard offset >= log.localStartOffset, let previous = try log.batches(from: offset, maxBytes: 1).first,
            previous.header.lastOffset == offset
        else { return }
        _ = try log.batches(from: offset, maxBytes: previous.header.byteCount + 1)
    }

    /// Checks the offsets and leader epochs, which the checksum does not cover.
    private func findWrongPosition(in batches: [RecordBatch], of replica: Partition, from start: Offset) -> Finding? {
        let log = replica.log
        let epochs = log.epochs
        var offset = start
        for header in batches.map(\.header) {
            let epoch = epochs.epoch(at: header.baseOffset) ?? header.leaderEpoch
            guard header.nextOffset <= log.endOffset, header.leaderEpoch == epoch else {
                let reason = "a batch has offset \(header.baseOffset) and leader epoch \(header.leaderEpoch)"
                return Finding(replica: replica, offset: offset, error: .malformed(path: log.directory, reason: reason))
            }
            offset = header.nextOffset
        }
        return nil
    }

    private func record(_ finding: Finding) {
        let id = finding.replica.id
        let isNew = state.withLock { state in
            // Followers can be stuck at different batches. The later one is reported when this one is gone.
            let known = state.findings[id].flatMap { $0.replica === finding.replica ? $0.offset : nil }
            if finding.offset <= known ?? finding.offset { state.findings[id] = finding }
            return known.map { finding.offset < $0 } ?? true
        }
        guard isNew else { return }
        node.logger.error(
            "replica",
            message: """
                followers cannot replicate past a damaged or unreadable batch; run martlet cluster health for the remedy
                """,
            fields: [("partition", "\(id)"), ("offset", "\(finding.offset)"), ("reason", "\(finding.error)")],
            bypassRateLimit: true)
    }

    private func clear(after check: Check) {
        let id = check.replica.id
        let wasReported = state.withLock { state in
            guard let finding = state.findings[id], finding.replica === check.replica, finding.offset == check.offset
            else { return false }
            state.findings[id] = nil
            return true
        }
        guard wasReported else { return }
        node.logger.info(
            "replica", message: "a damaged or unreadable batch no longer blocks replication",
            fields: [("partition", "\(id)"), ("offset", "\(check.offset)")])
    }
}

// One copy of each id. Before the append lane writes to a topic with `martlet.dedup.window.ms`, the pool takes out of
// the batches all records whose `martlet-id` the log has got within the window. The batches keep their offsets and
// sequence numbers.
//
// Rule: a batch that has lost a record is acknowledged when the high watermark has passed it, and with it the first
// copy.

package import Basics
import Bytes
package import Environment
import Log
import Records
import Synchronization

package final class DeduplicationRules: Sendable {
    /// In milliseconds.
    let window: Int64
    let environment: Environment
    let time: @Sendable () -> Timestamp

    package init(window: Int64, environment: Environment, time: @escaping @Sendable () -> Timestamp) {
        self.window = window
        self.environment = environment
        self.time = time
    }
}

extension Partition {
    /// Nil for a partition that stores all records.
    package func setIdRules(_ rules: DeduplicationRules?) {
        let hasChanged = ids.withLock { ids in
            guard rules?.window != ids.rules?.window else { return false }
            ids = (rules, nil)
            return true
        }
        if hasChanged { state.withLock { $0.filtersIds = rules != nil } }
    }

    /// Appends what is left of `requests`. The caller has the lane.
    func appendDeduplicated(
        _ requests: [AppendRequest], epoch: LeaderEpoch, rules: DeduplicationRules, on loop: any EventLoop
    ) {
        let filter = ids.withLock { ids in
            if let known = ids.filter, known.epoch == epoch { return known }
            let created = Deduplicator(rules, epoch: epoch)
            ids.filter = created
            return created
        }
        rules.environment.pool.run {
            let result = filter.filter(requests, log: self.log, traffic: self.traffic)
            loop.post { self.finish(result, reserved: requests.byteCount, epoch: epoch, on: loop) }
        }
    }

    private func finish(_ result: Deduplicator.FilterResult, reserved: Int, epoch: LeaderEpoch, on loop: any EventLoop)
    {
        let leads = state.withLock { state in
            if state.leader?.epoch == epoch { state.queue.insert(contentsOf: result.later, at: 0) }
            return state.leader?.epoch == epoch
        }
        let kept = result.appended + result.later
        if result.appended.contains(where: { $0.batch.header.recordCount == 0 }) {
            hasEmptyBatches.store(true, ordering: .relaxed)
        }
        directory.returnSpace(max(0, reserved - (leads ? kept.byteCount : 0)))
        for (request, error) in result.rejected + (leads ? [] : kept.map { ($0, .notLeader) }) {
            request.completion(.done(.rejected(error)))
        }
        guard leads, !result.appended.isEmpty else { return passLane(on: loop) }
        appendWithinLimits(result.appended, epoch: epoch, on: loop)
    }
}

/// Only the thread that works for the append lane calls.
final class Deduplicator: Sendable {
    /// What becomes of the requests of one use of the lane.
    struct FilterResult: Sendable {
        var appended: [AppendRequest] = []
        var rejected: [(AppendRequest, AppendError)] = []
        /// They depend on what the log makes of the others.
        var later: [AppendRequest] = []
    }

    private enum Outcome {
        case append(AppendRequest)
        case reject(AppendError)
        case later
    }

    let epoch: LeaderEpoch
    private let rules: DeduplicationRules
    private let refused = RefusedBatches()
    /// With the time of the last turn, at which the batches have come that the index has not read.
    private let state: Mutex<(index: IdIndex, lastTurn: Timestamp?)>

    init(_ rules: DeduplicationRules, epoch: LeaderEpoch) {
        var random = RandomSourceGenerator(rules.environment.random)
        self.rules = rules
        self.epoch = epoch
        state = Mutex((IdIndex(window: rules.window, hash: SipHash(key: (random.next(), random.next()))), nil))
    }

    func filter(_ requests: [AppendRequest], log: PartitionLog, traffic: TopicTraffic) -> FilterResult {
        state.withLock { state in
            do throws(StorageError) {
                try state.index.follow(log, arrival: state.lastTurn, now: rules.time())
            } catch {
                return FilterResult(rejected: requests.map { ($0, .storage(error)) })
            }
            let now = rules.time()
            traffic.forgot(ids: exchange(&state.index.lostCount, with: 0))
            state.lastTurn = now
            var result = FilterResult()
            var ids = Set<SipHash.Digest>()
            for (number, request) in requests.enumerated() {
                // A repeated batch is answered as the first one was.
                let isRepeated =
                    if case .duplicate = log.verdict(on: request.batch, from: request.origin) { true } else { false }
                let isPassed = isRepeated || request.batch.header.isControl
                switch isPassed
                    ? .append(request) : filter(request, index: state.index, earlier: &ids, now: now, traffic: traffic)
                {
                case .append(let request): result.appended.append(request)
                case .reject(let error): result.rejected.append((request, error))
                case .later: result.later = Array(requests[number...])
                }
                // The end of a transaction changes what its ids count for.
                if request.batch.header.isControl { result.later = Array(requests[(number + 1)...]) }
                if !result.later.isEmpty { break }
            }
            return result
        }
    }

    /// `earlier` has the ids of the batches that this turn appends.
    private func filter(
        _ request: AppendRequest, index: IdIndex, earlier: inout Set<SipHash.Digest>, now: Timestamp,
        traffic: TopicTraffic
    ) -> Outcome {
        let header = request.batch.header
        var own = Set<SipHash.Digest>()
        var timed = Set<Int>()
        var isLater = false
        var isOpen = false
        do throws(RecordError) {
            var number = -1
            let selection = try request.batch.selectRecords { record, _ in
                number += 1
                guard let digest = index.digest(of: record) else { return true }
                isLater = isLater || earlier.contains(digest)
                let finding = index.find(digest, at: now)
                if case .open(let owner) = finding, !header.isTransactional || owner != header.producerId {
                    isOpen = true
                }
                if index.needsTime(record, at: now) { timed.insert(number) }
                return finding == .new && own.insert(digest).inserted
            }
            guard !isLater else { return .later }
            guard !refused.isOvertaken(by: header, at: rules.environment.clock.now) else {
                return .reject(.idIsInTransaction)
            }
            refused.record(header, isRefused: isOpen, at: rules.environment.clock.now)
            guard !isOpen else { return .reject(.idIsInTransaction) }
            earlier.formUnion(own)
            guard !selection.isWhole || !timed.isEmpty else { return .append(request) }
            let time = RecordHeader(key: IdIndex.seenHeader, value: ByteSlice("\(now.milliseconds)".utf8))
            var reduced = request
            reduced.batch = try request.batch.reduced(to: selection) { timed.contains($0) ? time : nil }
            if !selection.isWhole, request.acks == 1 { reduced.acks = -1 }
            traffic.dropped(copies: Int(header.recordCount - reduced.batch.header.recordCount))
            return .append(reduced)
        } catch {
            // The batch was validated, so a codec lacks memory.
            return .reject(.storage(.malformed(path: "", reason: "cannot read the ids of a batch: \(error)")))
        }
    }
}

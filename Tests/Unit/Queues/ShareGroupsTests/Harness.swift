import Basics
import Bytes
import CoordinatorKit
import KafkaProtocol
import Records
import ShareGroups

/// Test harness for a share coordinator with an in-memory log.
struct Harness {
    static let topic = Uuid(high: 1, low: 2)
    static let key = SharePartitionKey(groupId: "workers", topicId: topic, partition: 0)

    var runtime: PartitionCoordinator<ShareStateCoordinator>
    var now: Int64 = 1_000_000
    private var lastToken: UInt64 = 0
    private(set) var effects: [ShareStateEffect] = []
    /// The log's records from `start` on.
    private(set) var log: [ShareStateRecord] = []
    private(set) var start = 0
    private(set) var replies: [RequestNumber: ShareStateReply] = [:]

    init(_ settings: ShareStateSettings = ShareStateSettings(), maxBatchBytes: Int = 1 << 20) {
        runtime = PartitionCoordinator(ShareStateCoordinator(settings), maxBatchBytes: maxBatchBytes)
        _ = runtime.loaded(moment)
    }

    var moment: Moment { Moment(now: Instant(nanoseconds: now * 1_000_000), wallClock: Timestamp(milliseconds: now)) }
    var states: [SharePartitionKey: StoredShareState] { runtime.core.states }
    /// The stored checkpoint's revision, from which a leader counts on.
    var revision: Int64 { states[Harness.key].flatMap { ShareCheckpoint($0.state.checkpoint) }?.revision ?? 0 }

    /// Runs an operation on the coordinator, commits its records and returns the reply.
    @discardableResult
    mutating func perform(
        _ body: (inout ShareStateCoordinator, ShareStateToken, Moment) -> ShareStateResult
    ) -> ShareStateReply? {
        lastToken += 1
        let token = RequestNumber(lastToken)
        let moment = moment
        storeReplies(runtime.request(token, moment: moment) { body(&$0, ReplyToken(token), moment) })
        commit()
        return replies[token]
    }

    private mutating func commit() {
        for batch in runtime.takeBatches() {
            let offset = Offset(Int64(start + log.count))
            log += batch.records.compactMap { record in
                try? ShareStateRecord(key: .init(record.key ?? []), value: record.value.map { .init($0) })
            }
            storeReplies(runtime.committed(upTo: batch.number, at: offset))
        }
        for effect in runtime.core.takeEffects() {
            effects.append(effect)
            guard case .prune(let offset) = effect else { continue }
            log.removeFirst(Int(offset.rawValue) - start)
            start = Int(offset.rawValue)
        }
    }

    private mutating func storeReplies(_ new: [AddressedReply]) {
        for reply in new { replies[reply.request] = reply.value(as: ShareStateReply.self) }
    }

    mutating func wait(_ duration: Duration) {
        let end = now + duration.wholeMilliseconds
        while let due = runtime.core.nextDeadline, due.nanoseconds <= end * 1_000_000 {
            now = max(now, due.nanoseconds / 1_000_000)
            storeReplies(runtime.tick(moment))
            commit()
        }
        now = end
    }

    /// Loads a new coordinator from the log, as in a failover.
    func reloaded(_ settings: ShareStateSettings = ShareStateSettings()) -> ShareStateCoordinator {
        var next = PartitionCoordinator(ShareStateCoordinator(settings), maxBatchBytes: 1 << 20)
        for (index, record) in log.enumerated() {
            next.load(record, ofTransaction: nil, at: Offset(Int64(start + index)), moment: moment)
        }
        _ = next.loaded(moment)
        return next.core
    }

    // MARK: Requests

    @discardableResult
    mutating func initialize(_ key: SharePartitionKey = key, epoch: Int32 = 1, at start: Int64? = nil)
        -> ShareStateReply?
    {
        perform { core, token, moment in
            core.initialize(key, stateEpoch: epoch, startOffset: start, topicExists: true, token: token, moment: moment)
        }
    }

    @discardableResult
    mutating func read(_ key: SharePartitionKey = key, leaderEpoch: Int32 = 0) -> ShareStateReply? {
        perform { core, token, moment in
            core.read(key, leaderEpoch: leaderEpoch, topicExists: true, token: token, moment: moment)
        }
    }

    @discardableResult
    mutating func write(
        _ batches: [ShareStateBatch] = [], _ key: SharePartitionKey = key, start: Int64? = 0, completeCount: Int32? = 0,
        epoch: Int32 = 1, leaderEpoch: Int32 = 0
    ) -> ShareStateReply? {
        let change = ShareStateChange(
            stateEpoch: epoch, leaderEpoch: leaderEpoch, startOffset: start, completeCount: completeCount,
            batches: batches)
        return perform { core, token, moment in
            core.write(change, key: key, topicExists: true, token: token, moment: moment)
        }
    }

    @discardableResult
    mutating func delete(_ key: SharePartitionKey = key) -> ShareStateReply? {
        perform { core, token, moment in core.delete(key, topicExists: true, token: token, moment: moment) }
    }
}

extension ShareStateReply {
    var code: ErrorCode { if case .refused(let code, _) = self { code } else { .none } }

    var stateWithoutCheckpoint: ShareState? {
        guard case .state(var state) = self else { return nil }
        state.checkpoint = .empty
        return state
    }
}

extension ShareStateBatch {
    init(_ range: ClosedRange<Int64>, _ state: ShareRecordState, _ count: Int16 = 1) {
        self.init(first: range.lowerBound, last: range.upperBound, state: state, deliveryCount: count)
    }
}

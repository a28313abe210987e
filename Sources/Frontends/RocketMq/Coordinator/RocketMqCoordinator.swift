// The coordinator of one partition of `__rocketmq_state`. It holds the queue locks of the consumer groups, and the half
// messages of the producer groups, that hash to the partition.
//
// This is a state machine without I/O. `HalfMessageJob` performs its effects.

import Basics
import ClusterImage
import Configuration
import CoordinatorKit
import CoordinatorRuntime
import KafkaProtocol
import Peers
import Records

struct RocketMqCoordinator: CoordinatorCore {
    typealias Result = CoordinatorResult<RocketMqRecord>

    private(set) var locks = QueueLocks()
    private(set) var halves: HalfMessages
    /// The half messages of the current decision, with their indices among its records.
    private var decidedHalves: [(id: Int64, index: Int)] = []
    private var decidedCount = 0
    /// The last batch that has records, and their number.
    private var openBatch: (number: UInt64, count: Int) = (0, 0)
    private var uncommittedHalves: Deque<(id: Int64, batch: UInt64, index: Int)> = []

    init(_ rules: HalfMessages.Rules) { halves = HalfMessages(rules) }

    // MARK: Records

    mutating func replay(_ record: RocketMqRecord, moment: Moment) {
        switch record {
        case .lock(let key, let owner): locks.set(key, owner: owner, at: moment.now)
        case .half(let id, let value): halves.set(id, value: value, at: moment.now)
        case .commit(let id, let isPending): if isPending { halves.commit(id, at: moment.now) }
        }
    }

    /// All records of a decision form one part, and so share a batch.
    private mutating func emit(_ record: RocketMqRecord, result: inout Result, moment: Moment) {
        replay(record, moment: moment)
        if case .half(let id, .some) = record { decidedHalves.append((id, decidedCount)) }
        decidedCount += 1
        result.records.append(record)
    }

    mutating func loaded(_ record: RocketMqRecord, at offset: Offset) {
        if case .half(let id, .some) = record { halves.setOffset(offset, of: id) }
    }

    /// Renewals are not stored, so every owner gets a whole lease from now.
    mutating func loaded(_ moment: Moment) -> Result {
        locks.renewAll(at: moment.now)
        return Result()
    }

    mutating func recorded(in number: UInt64) {
        let earlierCount = openBatch.number == number ? openBatch.count : 0
        for (id, index) in exchange(&decidedHalves, with: []) {
            uncommittedHalves.append((id, number, earlierCount + index))
        }
        openBatch = (number, earlierCount + exchange(&decidedCount, with: 0))
    }

    /// Batches can be reported out of order.
    mutating func committed(_ number: UInt64, at offset: Offset) {
        for half in uncommittedHalves where half.batch == number {
            halves.setOffset(offset + Int64(half.index), of: half.id)
        }
        uncommittedHalves.removeAll { $0.batch == number }
    }

    mutating func cancelReply(_ request: RequestNumber) {}

    mutating func takeEffects() -> [HalfMessages.Task] { halves.takeTasks() }

    // MARK: Time

    var nextDeadline: Instant? { [locks.nextDeadline, halves.nextDeadline].compactMap(\.self).min() }

    mutating func tick(_ moment: Moment) -> Result {
        var result = Result()
        for key in locks.takeExpired(at: moment.now) { emit(.lock(key, owner: nil), result: &result, moment: moment) }
        halves.tick(moment)
        return result
    }

    // MARK: Locks

    /// Replies with the indices of the granted queues, or nil if the coordinator has too many locks. Unless `hasSession`,
    /// another coordinator may have taken over, so a renewal writes a record that only the current leader can commit.
    mutating func lock(_ request: RocketMqLock, hasSession: Bool, token: ReplyToken<[Int32]?>, moment: Moment) -> Result
    {
        var result = Result()
        var granted: [Int32] = []
        var isFull = false
        for (index, queue) in zip(Int32(0)..., request.queues) {
            let key = QueueLocks.Key(group: request.groupId, queue: TopicPartition(queue.topic, queue.partition))
            let owner = locks.owner(of: key)
            if request.isRelease {
                if owner == request.clientId { emit(.lock(key, owner: nil), result: &result, moment: moment) }
            } else if owner == request.clientId, hasSession {
                locks.set(key, owner: owner, at: moment.now)
                granted.append(index)
            } else if owner == request.clientId || owner == nil && locks.count < QueueLocks.maxCount {
                emit(.lock(key, owner: request.clientId), result: &result, moment: moment)
                granted.append(index)
            } else if owner == nil {
                isFull = true
            }
        }
        result.respond(token, reply: isFull && granted.isEmpty ? nil : granted)
        return result
    }

    // MARK: Half messages

    /// Replies false if the coordinator has too many half messages. A repeated request stores nothing.
    mutating func prepare(_ id: Int64, value: RocketMqHalfValue, token: ReplyToken<Bool>, moment: Moment) -> Result {
        guard halves[id] == nil else { return .responding(token, reply: true) }
        guard halves.count < HalfMessages.maxCount else { return .responding(token, reply: false) }
        var result = Result.responding(token, reply: true)
        emit(.half(id: id, value), result: &result, moment: moment)
        return result
    }

    /// Only the first decision applies.
    mutating func decide(_ id: Int64, isCommit: Bool, token: ReplyToken<Void>, moment: Moment) -> Result {
        var result = Result.responding(token, reply: ())
        guard halves[id]?.phase == .undecided else { return result }
        if isCommit {
            emit(.commit(id: id, isPending: true), result: &result, moment: moment)
        } else {
            emit(.half(id: id, nil), result: &result, moment: moment)
        }
        return result
    }

    mutating func finish(
        _ task: HalfMessages.Task, outcome: HalfMessages.Outcome, token: ReplyToken<Void>, moment: Moment
    )
        -> Result
    {
        var result = Result.responding(token, reply: ())
        guard halves[task.id]?.phase == task.half.phase else { return result }
        if outcome == .appended {
            emit(.half(id: task.id, nil), result: &result, moment: moment)
            if task.half.hasCommitRecord {
                emit(.commit(id: task.id, isPending: false), result: &result, moment: moment)
            }
        } else {
            halves.retry(task.id, after: outcome, at: moment.now)
        }
        return result
    }
}

extension CoordinatorKind<RocketMqCoordinator> {
    /// Reading one half message decodes its whole batch.
    private static var maxBatchBytes: Int { 128 << 10 }

    static func rocketMq(_ node: NodeConfiguration) -> CoordinatorKind {
        let rules = HalfMessages.Rules(
            checkInterval: .milliseconds(node[BrokerKeys.rocketMqCheckIntervalMs]),
            maxChecks: node[BrokerKeys.rocketMqMaxChecks])
        return CoordinatorKind(
            topic: .rocketMq, compression: .none, maxBatchBytes: { _ in maxBatchBytes },
            commitTimeout: .milliseconds(node[BrokerKeys.offsetsCommitTimeoutMs]),
            makeCore: { _ in RocketMqCoordinator(rules) }, updateView: { _, _, _ in RocketMqCoordinator.Result() })
    }
}

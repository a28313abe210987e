// The transaction coordinator of one partition of `__transaction_state`: the transactional ids that belong to it. The files beside this one
// decide the requests.
//
// Life of a transaction: partitions are added; the producer commits or aborts; when the record of that is committed, the
// partitions get their markers; when all have them, the last record is written. Each step has a record, so that a new coordinator
// can continue. A decision to commit or abort is never changed.

package import Basics
package import Coordination
package import WireProtocol

package typealias TransactionResult = CoordinatorResult<TransactionRecord>

/// The reply to a request that may need a new producer id.
package enum TransactionReply<Value: Sendable>: Sendable {
    case decided(Value)
    /// Ask again with one.
    case needsProducerId
}

package struct ListedTransaction: Sendable {
    package var transactionalId: String
    package var transaction: Transaction
}

/// What the node has to do for a coordinator.
package enum TransactionEffect: Sendable {
    /// Write the markers, then call `markersWritten`.
    case writeMarkers(TransactionMarkers)
    /// The transaction that began at `start` is overdue: call `abortOverdue`.
    case abort(transactionalId: String, start: Int64)
}

/// What the markers of a transaction contain, and the partitions that need one.
package struct TransactionMarkers: Hashable, Sendable {
    package var transactionalId: String
    package var producerId: Int64
    package var epoch: Int16
    package var isCommitted: Bool
    /// The protocol of the transaction, which decides on the epoch of the markers.
    package var version: Int16
    package var partitions: [TopicPartition]
}

/// A producer as its requests name it.
package struct ProducerIdentity: Hashable, Sendable {
    package var id: Int64
    package var epoch: Int16

    package init(id: Int64, epoch: Int16) {
        self.id = id
        self.epoch = epoch
    }
}

package struct TransactionCoordinator: CoordinatorCore {
    /// The most transactional ids of one partition.
    static let idsMax = 1_000_000
    /// How long a request waits for the markers of the last transaction. After an error, most clients would wait longer before
    /// they try again.
    static let markerWait: Duration = .milliseconds(100)
    /// Time between two attempts to abort an overdue transaction.
    static let abortInterval: Duration = .seconds(1)

    package private(set) var transactions: [String: Transaction] = [:]
    /// The number of transactional ids in each state. Their sum is `transactions.count`.
    private(set) var counts: [TransactionState: Int] = [:]
    package var settings: TransactionSettings
    private var deadlines = DeadlineQueue<String>()
    /// Requests for the next transaction while the markers of the last one are written. The oldest is first.
    private var waiting: [WaitingRequest] = []
    /// Transactional ids whose transaction was committed or aborted in the present step.
    private var decided: [String] = []
    /// Transactional ids whose decision is not committed in the log, with the batch of its record; the oldest is first.
    private var uncommitted: [(batch: UInt64, transactionalId: String)] = []
    private var effects: [TransactionEffect] = []
    private var nextExpiryCheck: Instant?

    package init(_ settings: TransactionSettings) { self.settings = settings }

    // MARK: Records

    package mutating func replay(_ record: TransactionRecord, _ moment: Moment) {
        replace(record.transactionalId, with: record.value.map { Transaction($0) })
    }

    private mutating func replace(_ id: String, with transaction: Transaction?) {
        let former = transaction.map { transactions.updateValue($0, forKey: id) } ?? transactions.removeValue(forKey: id)
        if let former { counts[former.state, default: 0] -= 1 }
        if let transaction { counts[transaction.state, default: 0] += 1 }
        assert(counts.values.reduce(0, +) == transactions.count, "each transactional id is counted in one state")
    }

    /// Changes a transactional id, and adds the record of that.
    mutating func emit(_ id: String, _ transaction: Transaction, _ result: inout TransactionResult, _ moment: Moment) {
        if let former = transactions[id] { transaction.assertFollows(former) }
        replace(id, with: transaction)
        let version = settings.logVersion
        result.records.append(TransactionRecord(id, transaction.recordValue(version: version), version: version))
        setDeadline(id, transaction, moment)
        if transaction.state.isEnding { decided.append(id) }
        if transaction.state.hasNoTransaction { resumeWaiting(id, &result, moment) }
        result.endPart()
    }

    /// Sets the deadline of a transaction.
    private mutating func setDeadline(_ id: String, _ transaction: Transaction, _ moment: Moment) {
        guard transaction.state == .ongoing, !transaction.hasNoTimeout else { return deadlines.set(id, nil) }
        let timeout = Int64(max(0, transaction.timeoutMs))
        // Timestamps in the log may come from any clock.
        let (age, isWrong) = moment.wallClock.milliseconds.subtractingReportingOverflow(transaction.startMs)
        deadlines.set(id, moment.now + .milliseconds(isWrong ? 0 : min(max(0, timeout - max(0, age)), timeout)))
    }

    package mutating func recorded(in number: UInt64) {
        precondition(uncommitted.last?.batch ?? 0 <= number, "decisions are written in their order")
        for id in decided { uncommitted.append((number, id)) }
        decided = []
    }

    package mutating func committed(upTo number: UInt64) {
        let count = uncommitted.prefix { $0.batch <= number }.count
        guard count > 0 else { return }
        for (_, id) in uncommitted.prefix(count) { announceEnd(id) }
        uncommitted.removeFirst(count)
    }

    private mutating func announceEnd(_ id: String) {
        guard let transaction = transactions[id], transaction.state.isEnding else { return }
        effects.append(
            .writeMarkers(
                TransactionMarkers(
                    transactionalId: id, producerId: transaction.producerId, epoch: transaction.epoch,
                    isCommitted: transaction.state == .prepareCommit, version: transaction.clientVersion,
                    partitions: transaction.partitions.sorted())))
    }

    package mutating func takeEffects() -> [TransactionEffect] {
        guard !effects.isEmpty else { return [] }
        defer { effects = [] }
        return effects
    }

    // MARK: Waiting requests

    struct WaitingRequest: Sendable {
        var transactionalId: String
        var deadline: Instant
        var request: Request

        enum Request: Sendable {
            case initProducerId(InitProducerIdRequest, ReplyToken<TransactionReply<InitProducerIdResponse>>)
            case add(Set<TopicPartition>, ProducerIdentity, clientVersion: Int16, ReplyToken<ErrorCode>)
        }

        var number: RequestNumber {
            switch request {
            case .initProducerId(_, let token): token.request
            case .add(_, _, _, let token): token.request
            }
        }
    }

    /// Lets a request wait until the last transaction of `id` has ended.
    mutating func wait(_ request: WaitingRequest.Request, of id: String, _ moment: Moment) {
        waiting.append(
            WaitingRequest(transactionalId: id, deadline: moment.now + TransactionCoordinator.markerWait, request: request))
    }

    private mutating func resumeWaiting(_ id: String, _ result: inout TransactionResult, _ moment: Moment) {
        while let index = waiting.firstIndex(where: { $0.transactionalId == id }) {
            guard transactions[id]?.state.isEnding == false else { return }
            let next = waiting.remove(at: index)
            switch next.request {
            case .initProducerId(let request, let token): initialize(request, freshId: nil, token, &result, moment)
            case .add(let partitions, let producer, let version, let token):
                add(partitions, to: id, producer, clientVersion: version, token, &result, moment)
            }
        }
    }

    private mutating func refuseOverdue(_ result: inout TransactionResult, _ moment: Moment) {
        while let next = waiting.first, next.deadline <= moment.now {
            waiting.removeFirst()
            switch next.request {
            case .initProducerId(_, let token): result.answer(token, .decided(.refused(.concurrentTransactions)))
            case .add(_, _, _, let token): result.answer(token, .concurrentTransactions)
            }
        }
    }

    package mutating func cancelReply(_ request: RequestNumber) { waiting.removeAll { $0.number == request } }

    // MARK: Time

    package mutating func loaded(_ moment: Moment) -> TransactionResult {
        for (id, transaction) in transactions.sorted(by: { $0.key < $1.key }) {
            setDeadline(id, transaction, moment)
            if transaction.state.isEnding { announceEnd(id) }
        }
        nextExpiryCheck = moment.now + settings.idExpirationCheckInterval
        return TransactionResult()
    }

    package var nextDeadline: Instant? {
        [deadlines.earliest, waiting.first?.deadline, nextExpiryCheck].compactMap(\.self).min()
    }

    package mutating func tick(_ moment: Moment) -> TransactionResult {
        var result = TransactionResult()
        refuseOverdue(&result, moment)
        var overdue: [String] = []
        while let id = deadlines.popDue(moment.now) { overdue.append(id) }
        for id in overdue {
            guard let transaction = transactions[id], transaction.state == .ongoing else { continue }
            effects.append(.abort(transactionalId: id, start: transaction.startMs))
            deadlines.set(id, moment.now + TransactionCoordinator.abortInterval)
        }
        if let due = nextExpiryCheck, due <= moment.now {
            nextExpiryCheck = moment.now + settings.idExpirationCheckInterval
            expire(&result, moment)
        }
        return result
    }

    /// Deletes transactional ids that had no transaction for a long time. Their producers must call InitProducerId before the
    /// next one.
    private mutating func expire(_ result: inout TransactionResult, _ moment: Moment) {
        let limit = settings.idExpiration.wholeMilliseconds
        for (id, transaction) in transactions.sorted(by: { $0.key < $1.key }) where transaction.state.hasNoTransaction {
            let (age, isWrong) = moment.expiryClock.milliseconds.subtractingReportingOverflow(transaction.changedMs)
            guard !isWrong, age >= limit else { continue }
            replace(id, with: nil)
            result.records.append(TransactionRecord(id, nil, version: 0))
            result.endPart()
        }
    }
}

extension InitProducerIdResponse {
    package static func refused(_ code: ErrorCode) -> InitProducerIdResponse {
        InitProducerIdResponse {
            $0.errorCode = code
            $0.producerEpoch = -1
        }
    }
}

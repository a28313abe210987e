import Basics
import Bytes
import CoordinatorKit
import KafkaProtocol
import Records
import Transactions

/// A coordinator whose log commits each decision at once, unless told otherwise.
struct Harness {
    var runtime = PartitionCoordinator(TransactionCoordinator(TransactionSettings()), maxBatchBytes: 1 << 20)
    var now: Int64 = 1_000_000
    private var lastToken: UInt64 = 0
    private var lastId: Int64 = 100
    private var lastBatch: UInt64 = 0
    private(set) var effects: [TransactionEffect] = []
    /// The records written to the log.
    private(set) var records: [TransactionRecord] = []
    private(set) var replies: [RequestNumber: AddressedReply] = [:]

    init(version: Int16 = 2) {
        runtime.core.settings.version = version
        _ = runtime.loaded(moment)
    }

    var moment: Moment { Moment(now: Instant(nanoseconds: now * 1_000_000), wallClock: Timestamp(milliseconds: now)) }
    var transactions: [String: Transaction] { runtime.core.transactions }

    /// Lets the coordinator decide, and writes its records. Nil while the request waits.
    mutating func decide<Reply>(_ body: (inout TransactionCoordinator, ReplyToken<Reply>, Moment) -> TransactionResult)
        -> Reply?
    {
        lastToken += 1
        let request = RequestNumber(lastToken)
        let moment = moment
        keep(runtime.request(request, moment: moment) { body(&$0, ReplyToken(request), moment) })
        commit()
        return replies[request]?.value()
    }

    /// The same, and again with a new producer id if the decision needs one.
    mutating func decideWithId<Reply>(
        _ body: (inout TransactionCoordinator, Int64?, ReplyToken<TransactionReply<Reply>>, Moment) -> TransactionResult
    ) -> Reply? {
        var freshId: Int64?
        while let reply = decide({ body(&$0, freshId, $1, $2) }) {
            if case .decided(let value) = reply { return value }
            lastId += 1
            freshId = lastId
        }
        return nil
    }

    mutating func commit() {
        for batch in runtime.takeBatches() {
            for record in batch.records {
                if let record = try? TransactionRecord(
                    key: .init(record.key ?? []), value: record.value.map { .init($0) })
                {
                    records.append(record)
                }
            }
            lastBatch = batch.number
        }
        keep(runtime.committed(upTo: lastBatch))
        effects += runtime.core.takeEffects()
    }

    private mutating func keep(_ new: [AddressedReply]) {
        for reply in new { replies[reply.request] = reply }
    }

    /// Lets time pass.
    mutating func advanceClock(_ milliseconds: Int64) {
        now += milliseconds
        keep(runtime.tick(moment))
        commit()
    }

    /// Writes the markers of all transactions that end, and aborts those that are overdue.
    mutating func performEffects() {
        while !effects.isEmpty {
            switch effects.removeFirst() {
            case .writeMarkers(let end):
                _ = decide { core, token, moment in core.markersWritten(end, token: token, moment: moment) }
            case .abort(let id, let start):
                _ = decideWithId { core, freshId, token, moment in
                    core.abortTimedOut(id, start: start, newProducerId: freshId, token: token, moment: moment)
                }
            }
        }
    }

    // MARK: Requests

    mutating func initProducerId(_ id: String = "t", timeout: Int32 = 60_000, as known: ProducerIdentity? = nil)
        -> InitProducerIdResponse
    {
        let request = InitProducerIdRequest {
            $0.transactionalId = id
            $0.transactionTimeoutMs = timeout
            $0.producerId = known?.id ?? -1
            $0.producerEpoch = known?.epoch ?? -1
        }
        return decideWithId { $0.initProducerId(request, newProducerId: $1, token: $2, moment: $3) }
            ?? .rejected(.requestTimedOut)
    }

    mutating func add(_ partitions: [Int32], _ producer: ProducerIdentity, to id: String = "t", version: Int16 = 0)
        -> ErrorCode?
    {
        let added = Set(partitions.map { TopicPartition("topic", $0) })
        return decide {
            $0.addPartitions(added, to: id, producer: producer, clientVersion: version, token: $1, moment: $2)
        }
    }

    mutating func end(_ producer: ProducerIdentity, commits: Bool, isNew: Bool, id: String = "t") -> EndTxnResponse {
        let request = EndTxnRequest {
            $0.transactionalId = id
            $0.producerId = producer.id
            $0.producerEpoch = producer.epoch
            $0.committed = commits
        }
        return decideWithId {
            $0.endTransaction(request, isTransactionV2: isNew, newProducerId: $1, token: $2, moment: $3)
        }
            ?? EndTxnResponse { $0.errorCode = .requestTimedOut }
    }
}

extension InitProducerIdResponse {
    var identity: ProducerIdentity { ProducerIdentity(id: producerId, epoch: producerEpoch) }
}

extension EndTxnResponse {
    var identity: ProducerIdentity { ProducerIdentity(id: producerId, epoch: producerEpoch) }
}

extension Harness {
    /// Makes this the coordinator that reads `records` after a failover.
    mutating func failOver(_ records: [TransactionRecord]) {
        runtime = PartitionCoordinator(TransactionCoordinator(TransactionSettings()), maxBatchBytes: 1 << 20)
        lastBatch = 0
        for record in records { runtime.load(record, ofTransaction: nil, moment: moment) }
        _ = runtime.loaded(moment)
        commit()
    }
}

// Lists or cancels the jobs of a scheduler exchange throughout the cluster. It asks the leader of each day's delay log for
// one page at a time (`JobSearch`), in the order of due times. A log that does not respond is an error, never an empty page.
//
// Owner: the engine's event loop.

package import AmqpEncoding
import Basics
import Bytes
import ClusterImage
import Configuration
import DataPath
import DelayedDelivery
import Environment
import Records
import ReplicaManagement

package struct JobFilter {
    /// In milliseconds since 1970.
    package var dueTimes = 0...Int.max
    /// Headers that a job must have.
    package var headers: FieldTable = [:]
    /// Selects the jobs that this user could receive if they were published to `exchange`.
    package var reader: (options: SessionOptions, exchange: ShortString)?

    package init() {}
}

package final class JobCursor {
    package enum Step {
        /// Empty for a cancellation.
        case page([Message])
        case end
        case failed(reason: String)
    }

    /// For each page. It covers the election of a new leader.
    private static let timeout = Duration.seconds(30)
    private static let attemptTimeout = Duration.seconds(10)
    private static let retryDelay = Duration.milliseconds(20)

    private let engine: LoopEngine
    private let exchangeId: Uuid
    private let firstKey: DueKey
    private let lastDue: Int
    /// The records of diverted jobs are due at this time, whenever their next delivery is; see `SuccessorWriter`.
    private let diversionTime: Int64
    private let request: FieldTable
    private var position: DueKey
    /// The last leader's metadata offset. That leader may have moved a job to a topic that this broker does not know yet.
    private var requiredMetadata = Offset.zero
    private var knownDays: (metadata: Offset, days: [DueDay])?

    package init(_ exchange: Exchange, filter: JobFilter, cancels: Bool, engine: LoopEngine) {
        self.engine = engine
        exchangeId = exchange.id
        lastDue = filter.dueTimes.upperBound
        firstKey = DueKey(due: Int64(filter.dueTimes.lowerBound), offset: .min)
        diversionTime = DueDay(of: engine.delays.time(forExchange: exchange.id)).lastMillisecond.milliseconds
        position = min(firstKey, DueKey(due: diversionTime, offset: .min))
        var request: FieldTable = [
            "action": .text((cancels ? JobSearch.Action.cancel : .list).rawValue), "exchange": .text("\(exchange.id)"),
            "vhost": .text(exchange.declaration.host.bytes), "first_due": .long(filter.dueTimes.lowerBound),
            "last_due": .long(lastDue),
            "headers": .table(filter.headers), "metadata": .long(Int(engine.table.endOffset.rawValue)),
        ]
        request["reader"] = filter.reader.map {
            .table([
                "user": .text($0.options.user.bytes), "trusted": .bool($0.options.isTrusted),
                "exchange": .text($0.exchange.bytes),
            ])
        }
        self.request = request
    }

    /// Calls back outside the engine's step, and never synchronously.
    package func next(completion: @escaping (Step) -> Void) {
        attempt(until: engine.loop.now + JobCursor.timeout) { [engine] step in
            engine.after(.zero) { completion(step) }
        }
    }

    private func nextDay() -> DueDay? {
        let view = engine.context.view
        if knownDays?.metadata != view.endOffset {
            let starts = view.image.topics.values.compactMap { TopicName.day(ofDelayed: $0.name) }
            knownDays = (view.endOffset, starts.map { DueDay(of: $0) }.sorted())
        }
        return knownDays?.days.first { $0.end.milliseconds > position.due && $0.start.milliseconds <= lastDue }
    }

    private func attempt(until deadline: Instant, completion: @escaping (Step) -> Void) {
        let retry = { [self] (reason: String) in
            guard engine.loop.now < deadline else {
                return completion(.failed(reason: "\(reason); run martlet cluster health"))
            }
            engine.after(JobCursor.retryDelay) { self.attempt(until: deadline, completion: completion) }
        }
        guard engine.hasControllerSession, engine.table.endOffset >= requiredMetadata else {
            return retry("this broker's metadata is out of date")
        }
        if position.due > diversionTime { position = max(position, firstKey) }
        guard let day = nextDay() else { return completion(.end) }
        guard let leader = engine.delays.leader(forExchange: exchangeId, day: day) else {
            return retry("\(day.topic) has no leader")
        }
        position = max(position, DueKey(due: day.start.milliseconds, offset: .min))
        let query: FieldTable = ["jobs": .table(request + ["after": position.fieldValue])]
        engine.clusterQueries.send(query, of: [leader], within: JobCursor.attemptTimeout) { [self] reports in
            if let reason = reports.first?["refusal"]?.string { return completion(.failed(reason: reason)) }
            guard let report = reports.first, let metadata = report["metadata"]?.number,
                let messages = JobCursor.messages(in: report)
            else { return retry("\(day.topic) is unavailable or busy") }
            requiredMetadata = Offset(Int64(metadata))
            position = DueKey(report["next"]) ?? DueKey(due: day.end.milliseconds, offset: .min)
            completion(.page(messages))
        }
    }

    /// Nil if the records are malformed.
    private static func messages(in report: FieldTable) -> [Message]? {
        guard case .text(let bytes) = report["records"] else { return [] }
        guard let batch = RecordBatch(ByteSlice(bytes)) else { return nil }
        do {
            var reader = try RecordReader(batch, maxDecompressedBytes: bytes.count)
            var messages: [Message] = []
            while let record = try reader.next() { messages.append(Message.of(record, in: "")) }
            return messages
        } catch {
            return nil
        }
    }
}

extension LoopEngine {
    /// Serves a `JobCursor`. An empty report makes it retry.
    func reportJobs(_ request: FieldTable, completion: @escaping (FieldTable) -> Void) {
        guard let action = request["action"]?.string.flatMap(JobSearch.Action.init),
            let exchange = request["exchange"]?.string.flatMap({ Uuid($0) }), let after = DueKey(request["after"]),
            let host = request["vhost"]?.shortString.map(table.host), let lastDue = request["last_due"]?.number,
            let headers = request["headers"]?.table, let metadata = request["metadata"]?.number,
            hasControllerSession, table.endOffset.rawValue >= metadata
        else { return completion([:]) }
        let access = request["reader"]?.table.map { reader in
            let user = reader["user"]?.shortString ?? ""
            return ReadAccess(
                of: SessionOptions(user: user, isTrusted: reader["trusted"]?.isTrue == true),
                through: reader["exchange"]?.shortString ?? "", in: host)
        }
        let firstDue = request["first_due"]?.number ?? 0
        let search = JobSearch(action, exchange: exchange, after: after, lastDue: Int64(lastDue)) { record in
            let due = record.forwardedDueTime ?? record.timestamp.milliseconds
            guard due >= firstDue, due <= lastDue else { return false }
            let message = Message.of(record, in: "")
            return headers.fields.allSatisfy { message.properties.header($0.name.description) == $0.value }
                && access?.allows(message.routingKey) ?? true
        }
        let day = DueDay(of: Timestamp(milliseconds: after.due))
        delays.run(search, day: day) { [self] outcome in
            // The delay log's loop may have newer metadata than this one.
            gatherFromAllLoops(\.table.endOffset) { offsets in
                switch outcome {
                case .page(let batch, let next):
                    var report: FieldTable = [:]
                    report["metadata"] = offsets.max().map { .long(Int($0.rawValue)) }
                    report["records"] = batch.map { .text($0.bytes.array) }
                    report["next"] = next?.fieldValue
                    completion(report)
                case .retry: completion([:])
                case .tooManyCancellations:
                    completion(["refusal": .text("at most 1,000,000 messages due on \(day.text) can be removed")])
                }
            }
            wake()
        }
    }
}

extension DueKey {
    fileprivate init?(_ value: FieldValue?) {
        guard let numbers = value?.items.compactMap(\.number), numbers.count == 2 else { return nil }
        self.init(due: Int64(numbers[0]), offset: Int64(numbers[1]))
    }

    fileprivate var fieldValue: FieldValue { .array([.long(Int(due)), .long(Int(offset))]) }
}

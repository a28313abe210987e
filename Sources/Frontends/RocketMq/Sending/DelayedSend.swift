// Stores a delayed or retried message in a delay log, under the same rules as a Kafka producer's delayed record. It does
// not pass through its partition's leader, so it leaves no gap there.

import Basics
import Bytes
import Configuration
import DataPath
import Environment
import MetadataService
import Records
import Remoting
import ReplicaManagement

enum MessageDelay {
    /// One of RocketMQ's 18 levels, from one second to two hours. A higher level stands for the last.
    case level(Int64)
    case milliseconds(Int64)
    /// In milliseconds since 1970.
    case until(Int64)

    /// Returns nil if the properties ask for no delay. A level takes precedence over a timer.
    init?(_ properties: MessageProperties) throws(Refusal) {
        guard properties.contains(where: { $0.name.isText(Property.delayLevel) || $0.name.prefix(6).isText("TIMER_") })
        else { return nil }
        func number(_ name: String) throws(Refusal) -> Int64? {
            guard let text = properties[name] else { return nil }
            guard let value = Int64(text.string) else {
                throw Refusal(.illegalMessage, reason: "the property \(name) is not an integer")
            }
            return max(0, value)
        }
        if let level = try number(Property.delayLevel), level > 0 {
            self = .level(level)
        } else if let seconds = try number("TIMER_DELAY_SEC") {
            self = .milliseconds(min(seconds, .max / 1000) * 1000)
        } else if let milliseconds = try number("TIMER_DELAY_MS") {
            self = .milliseconds(milliseconds)
        } else if let time = try number("TIMER_DELIVER_MS") {
            self = .until(time)
        } else {
            return nil
        }
    }

    fileprivate var header: (name: String, value: String) {
        switch self {
        case .level(let level): (RecordDelay.delayHeader, "level\(level)")
        case .milliseconds(let count): (RecordDelay.delayHeader, "\(count)")
        case .until(let time): (RecordDelay.deliverAtHeader, "\(time)")
        }
    }
}

struct DelayedSend {
    /// A larger record is validated on the thread pool.
    private static let maxInlineBytes = 64 << 10
    private static let timeout = Duration.seconds(10)

    private let record: MessageRecord
    private let delay: MessageDelay
    private let partition: Int32
    private let topic: TopicView
    private let frontend: LoopRocketMq

    init(
        _ record: MessageRecord, delay: MessageDelay, to partition: Int32, of topic: TopicView,
        on frontend: LoopRocketMq
    ) {
        self.record = record
        self.delay = delay
        self.partition = partition
        self.topic = topic
        self.frontend = frontend
    }

    func start(_ completion: @escaping (Result<Void, Refusal>) -> Void) {
        let context = frontend.context
        var delayed = record
        delayed[delay.header.name] = ByteSlice(delay.header.value.utf8)
        let batch = delayed.batch(at: context.node.wallClock)
        let check = TargetCheck(partition, of: topic, context: context)
        let split = DelaySplit(batch, configuration: topic.configuration, context: context)
        let work: @Sendable () -> Result<DelaySplit.Parts?, Refusal> = {
            Result { () throws(Refusal) in try check.run(on: batch) }.flatMap { split.run().mapError(check.refusal) }
        }
        guard batch.bytes.count > DelayedSend.maxInlineBytes else { return store(work(), completion: completion) }
        context.runOnPool(work) { store($0, completion: completion) }
    }

    private func store(
        _ result: Result<DelaySplit.Parts?, Refusal>, completion: @escaping (Result<Void, Refusal>) -> Void
    ) {
        let context = frontend.context
        switch result {
        case .failure(let refusal): completion(.failure(refusal))
        case .success(nil):
            completion(
                .failure(Refusal(.unavailable, reason: "the broker has no memory for more delayed messages now")))
        case .success(let parts?) where parts.delayed.isEmpty:
            frontend.writers.append([record], to: TopicIdPartition(topic.id, partition: partition)) {
                completion($0.map { _ in })
            }
        case .success(let parts?):
            let batches = parts.batches(for: DelayTarget(topic.id, partition: partition), in: context.view)
            context.storeDelayed(batches, DelayedSend.timeout) { outcome in
                parts.reservation.resize(to: 0)
                switch outcome {
                case .stored: completion(.success(()))
                case .refused(let reason): completion(.failure(Refusal(.illegalMessage, reason: reason)))
                case .failed:
                    let reason = "cannot store the delayed message; run martlet cluster health to find the cause"
                    completion(.failure(Refusal(.unavailable, reason: reason)))
                }
            }
        }
    }
}

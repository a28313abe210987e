// Appends one event loop's messages to their partitions, here or through the leader. A partition has one batch in flight,
// which keeps its messages in order through retries. The sends that arrive meanwhile share the next batch.
//
// Owner: the event loop.

import Basics
import Bytes
import Configuration
import DataPath
import Environment
import KafkaProtocol
import MetadataService
import Records
import Remoting
import ReplicaManagement

final class PartitionWriters {
    struct Appended {
        /// The offset of the send's first record.
        let offset: Offset
        /// How long to pause the producer, because a disk is filling up.
        let throttleTime: Duration
    }

    private struct Send {
        let records: [MessageRecord]
        let byteCount: Int
        let since: Instant
        let completion: (Result<Appended, Refusal>) -> Void
        /// Set after a batch was refused, to find the send that caused it.
        var goesAlone = false
    }

    private static let maxBatchBytes = 256 << 10
    /// A send is retried for this long, which leaves time to respond within the clients' default timeout.
    private static let retryTime = Duration.milliseconds(2500)

    private unowned let frontend: LoopRocketMq
    /// A partition has an entry while a batch is scheduled or in flight.
    private var queues: [TopicIdPartition: Deque<Send>] = [:]

    init(_ frontend: LoopRocketMq) { self.frontend = frontend }

    /// The records share a batch, and so get consecutive offsets.
    func append(
        _ records: [MessageRecord], to partition: TopicIdPartition,
        completion: @escaping (Result<Appended, Refusal>) -> Void
    ) {
        if queues[partition] == nil { frontend.loop.runNext { self.writeNext(to: partition) } }
        let byteCount = records.reduce(0) { $0 + $1.byteCount }
        queues[partition, default: []].append(
            Send(records: records, byteCount: byteCount, since: frontend.loop.now, completion: completion))
    }

    private func writeNext(to partition: TopicIdPartition) {
        // Their clients have given up and sent them again.
        let slow = Refusal(.unavailable, reason: "the queue's leader is slow or unreachable")
        failSends(of: partition, olderThan: RocketMqAppend.timeout, with: slow)
        let sends = takeBatch(of: partition)
        guard !sends.isEmpty else { return queues[partition] = nil }
        var builder = RecordBatchBuilder(capacity: sends.reduce(0) { $0 + $1.byteCount })
        let time = frontend.node.wallClock
        for send in sends {
            for record in send.records { record.append(to: &builder, at: time) }
        }
        var request = RocketMqAppend()
        request.topicId = partition.topicId
        request.partition = partition.partition
        request.batch = builder.finishUncompressed().bytes
        frontend.leaders.attempt(request) { [self] in handle($0, of: sends, partition: partition) }
    }

    private func takeBatch(of partition: TopicIdPartition) -> [Send] {
        let topicLimit = frontend.context.view.topic(partition.topicId)?.configuration.maxMessageBytes ?? .max
        var remaining = min(PartitionWriters.maxBatchBytes, topicLimit - BatchHeader.size)
        var sends: [Send] = []
        while let next = queues[partition]?.first, sends.isEmpty || next.byteCount <= remaining && !next.goesAlone {
            queues[partition]?.removeFirst()
            sends.append(next)
            remaining = next.goesAlone ? 0 : remaining - next.byteCount
        }
        return sends
    }

    private func handle(_ result: Result<RocketMqAppended, LeaderError>, of sends: [Send], partition: TopicIdPartition)
    {
        switch result {
        case .success(let reply):
            var offset = Offset(reply.offset)
            for send in sends {
                send.completion(.success(Appended(offset: offset, throttleTime: .milliseconds(reply.throttleTimeMs))))
                offset = offset + Int64(send.records.count)
            }
        case .failure(.notServed(let reason)):
            for send in sends.reversed() { queues[partition]?.prepend(send) }
            failSends(of: partition, olderThan: PartitionWriters.retryTime, with: Refusal(.unavailable, reason: reason))
            frontend.after(LeaderClient.retryDelay) { self.writeNext(to: partition) }
            return
        case .failure(.refused) where sends.count > 1:
            for var send in sends.reversed() {
                send.goesAlone = true
                queues[partition]?.prepend(send)
            }
        case .failure(let error): for send in sends { send.completion(.failure(error.refusal)) }
        }
        guard queues[partition]?.isEmpty == false else { return queues[partition] = nil }
        frontend.loop.runNext { self.writeNext(to: partition) }
    }

    private func failSends(of partition: TopicIdPartition, olderThan age: Duration, with refusal: Refusal) {
        while let oldest = queues[partition]?.first, frontend.loop.now - oldest.since >= age {
            queues[partition]?.removeFirst()
            oldest.completion(.failure(refusal))
        }
    }
}

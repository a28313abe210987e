// Writes a message to its group's dead-letter topic, with the headers that `martlet dlq` and the console read (KIP-1191).
//
// The headers name the group's retry topic as the source, so a redrive reaches only this group. A redrive removes them, so
// they also carry the retry count, and the message gets all its attempts again.

import Basics
import Bytes
import Monitoring
import Records
import Remoting
import ReplicaManagement

enum DeadLetters {
    static let headerPrefix = "__dlq.errors."
    static let countHeader = headerPrefix + "delivery.count"

    static func append(
        _ records: [MessageRecord], of group: GroupName, on frontend: LoopRocketMq,
        completion: @escaping (Result<(TopicIdPartition, PartitionWriters.Appended), Refusal>) -> Void
    ) {
        let retries = WireTopic(retriesOf: group)
        gather([WireTopic(deadLettersOf: group), retries]) { topic, done in
            frontend.topics.ensureForFailures(topic.storedName, completion: done)
        } completion: { (topics: [Result<TopicView, Refusal>]) in
            switch topics[0] {
            case .failure(let refusal): completion(.failure(refusal))
            case .success(let topic):
                let partition = TopicIdPartition(topic.id, partition: 0)
                let letters = records.map { deadLetter($0, of: group, source: retries) }
                frontend.writers.append(letters, to: partition) { result in
                    if case .success = result { frontend.counters.deadLetterCount += letters.count }
                    completion(result.map { (partition, $0) })
                }
            }
        }
    }

    private static func deadLetter(_ record: MessageRecord, of group: GroupName, source: WireTopic) -> MessageRecord {
        var letter = record
        let topic = record[Property.retryTopic]?.string ?? "its topic"
        let headers = [
            headerPrefix + "topic": source.storedName, headerPrefix + "group": group.id,
            headerPrefix + "message": "a RocketMQ consumer of \(topic) has failed to process it",
            countHeader: "\(letter.resetRetryCount())",
        ]
        for (name, value) in headers.sorted(by: <) { letter[name] = ByteSlice(value.utf8) }
        return letter
    }
}

// Writes the records of dead letters to the topics that they came from.
//
// Rule: each transaction writes records, and commits the offsets of their dead letters as those of a group. So each dead letter
// comes back exactly once, even if a run is interrupted, and the next run continues after the last commit.

import Basics
import Bytes
import Environment
import Records
import WireProtocol

package struct RedriveRun {
    /// Why a dead letter cannot come back.
    package enum Problem: Error {
        case unknownSource(DeadLetter)
        case missingTopic(DeadLetter, String)
        /// The dead letter has no content, and the original record is gone.
        case missingRecord(DeadLetter)
        /// No more marks fit into the metadata of an offset.
        case tooManyMarks(DeadLetter)
    }

    /// The topic for all records. If nil, each record returns to its own topic.
    package var target: String?
    /// Whether to skip dead letters without content whose original record is gone. Otherwise the run fails at the first one.
    package var skipsMissing = false
    /// Limit of the dead letters of each partition.
    package var countMax = Int.max

    /// The number of records for each topic.
    package private(set) var moved: [String: Int] = [:]
    package private(set) var skipped = 0
    private var topic: DeadLetterTopic
    private let client: any WaitingClient
    private var originals: OriginalReader
    private var topics: [String: TopicInfo] = [:]

    package init(_ topic: DeadLetterTopic, _ client: any WaitingClient) {
        self.topic = topic
        self.client = client
        originals = OriginalReader(client)
    }

    /// Counts the records for each topic and, if `isExecuted` is true, writes them. Returns false if `isOver` has ended the run
    /// before the last dead letter.
    package mutating func run(isExecuted: Bool, isOver: () -> Bool = { false }) throws -> Bool {
        let writer = isExecuted ? try RedriveWriter(client, topic) : nil
        defer { writer?.close() }
        // The writer has ended what others had begun, so the marks cannot change any more without an error here.
        if isExecuted { topic = try DeadLetterTopic(topic.name, client) }
        let ranges = topic.partitions.map { $0.waiting(atMost: countMax) }.filter { $0.from < $0.to }
        guard !ranges.isEmpty else { return true }
        var reader = RangeReader(client, ranges)
        while let next = try reader.next() {
            guard let index = topic.partitions.firstIndex(where: { $0.partition == next.partition }) else { continue }
            let waiting = next.records.filter { !topic.partitions[index].isReturned($0.offset) }
            var records: [RedrivenRecord] = []
            var count = 0
            // Records that only their topics have are further requests, so the time may end between two of them.
            while count < waiting.count, count == 0 || !isOver() {
                if let record = try original(of: DeadLetter(waiting[count], in: next.partition)) { records.append(record) }
                count += 1
            }
            topic.partitions[index].markAll(below: count < waiting.count ? waiting[count].offset : next.next)
            _ = try writer?.write(records, topic.partitions[index])
            for record in records { moved[record.topic, default: 0] += 1 }
            if count < waiting.count || isOver() { return false }
        }
        return true
    }

    /// Counts one dead letter and, if `isExecuted` is true, brings it back. Returns false if it was brought back before.
    package mutating func bringBack(_ letter: DeadLetter, isExecuted: Bool) throws -> Bool {
        guard !isExecuted else { return try bringBack(letter, isRepeated: false) != nil }
        let isReturned = topic.partitions.first { $0.partition == letter.partition }?.isReturned(letter.record.offset) ?? false
        guard !isReturned, let record = try original(of: letter) else { return false }
        moved[record.topic, default: 0] += 1
        return true
    }

    /// Brings one dead letter back. Returns nil if it was brought back before, unless `isRepeated` wants it once more.
    package mutating func bringBack(_ letter: DeadLetter, isRepeated: Bool) throws -> Delivery? {
        let writer = try RedriveWriter(client, topic)
        defer { writer.close() }
        topic = try DeadLetterTopic(topic.name, client)
        guard let index = topic.partitions.firstIndex(where: { $0.partition == letter.partition }),
            isRepeated || !topic.partitions[index].isReturned(letter.record.offset), let record = try original(of: letter)
        else { return nil }
        topic.partitions[index].mark(letter.record.offset)
        guard topic.partitions[index].marks.utf8.count <= ReturnMarks.bytesMax else { throw Problem.tooManyMarks(letter) }
        let delivery = try writer.write([record], topic.partitions[index])
        moved[record.topic, default: 0] += 1
        return delivery
    }

    /// Returns the record that goes back; nil if it is skipped.
    private mutating func original(of letter: DeadLetter) throws -> RedrivenRecord? {
        guard let name = target ?? letter.topic else { throw Problem.unknownSource(letter) }
        let info = try info(name, letter)
        guard let found = try originals.original(of: letter) else {
            guard skipsMissing else { throw Problem.missingRecord(letter) }
            skipped += 1
            return nil
        }
        // In its own topic the record returns to its partition.
        let partition = letter.source.flatMap { $0.partition.topic == name ? info[$0.partition.partition] : nil }
        return RedrivenRecord(
            topic: name,
            record: ProducerRecord(partition: partition?.partition, key: found.key, value: found.value, headers: found.headers))
    }

    private mutating func info(_ topic: String, _ letter: DeadLetter) throws -> TopicInfo {
        if let known = topics[topic] { return known }
        let info: TopicInfo
        do throws(ClientError) {
            info = try client.ask { $0.topic(topic, completion: $1) }
        } catch .refused(.unknownTopicOrPartition, _) {
            throw Problem.missingTopic(letter, topic)
        }
        topics[topic] = info
        return info
    }
}

/// A record that goes back.
private struct RedrivenRecord: Sendable {
    var topic: String
    var record: ProducerRecord
}

/// Writes records in transactions, each with the offsets of their dead letters.
private struct RedriveWriter {
    private let client: any WaitingClient
    private let producer: Confined<Producer>
    private let coordinator: Confined<CoordinatorClient>

    init(_ client: any WaitingClient, _ topic: DeadLetterTopic) throws(ClientError) {
        self.client = client
        coordinator = client.coordinator(of: topic.redriveGroup)
        var settings = ProducerSettings()
        settings.transactionalId = topic.redriveGroup
        settings.bufferBytes = .max
        let chosen = settings
        let producer = client.call { client, done in done(Confined(Producer(client, chosen), to: client.loop)) }
        self.producer = producer
        let result = client.result { producer.value.beginTransactions(deadline: $0.deadline, completion: $1) }
        guard case .failure(let error) = result else { return }
        close()
        throw error
    }

    func close() {
        coordinator.close()
        producer.confinement.post { [producer] in producer.value.close() }
    }

    /// Writes the records with the marks of their dead letters. Returns where the last one lies.
    func write(_ records: [RedrivenRecord], _ letters: DeadLetterTopic.Partition) throws(ClientError) -> Delivery? {
        let (producer, coordinator) = (producer, coordinator)
        let result: Result<Delivery?, ClientError> = client.result { admin, done in
            var last: Delivery?
            for record in records {
                producer.value.send(record.record, to: record.topic) { result in last = (try? result.get()) ?? last }
            }
            producer.value.addOffsets(
                [letters.partition: letters.redriven], metadata: letters.marks, of: coordinator.value, member: nil,
                deadline: admin.deadline
            ) { result in
                if case .failure(let error) = result { return done(.failure(error)) }
                producer.value.commitTransaction(deadline: admin.deadline) { done($0.map { last }) }
            }
        }
        guard case .failure(let error) = result else { return try result.get() }
        _ = client.result { producer.value.abortTransaction(deadline: $0.deadline, completion: $1) }
        throw error
    }
}

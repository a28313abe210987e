// Batches that are too large for the broker are split: all records are stored once and in order.

import Basics
import Bytes
import ClientCore
import KafkaProtocol
import Records
import Testing

@Suite struct BatchSplittingTests {
    private let cluster = FakeCluster()

    private func producer(
        _ idempotence: ProducerSettings.Idempotence = .required, _ fill: (inout ProducerSettings) -> Void = { _ in }
    ) -> Producer {
        if idempotence == .required { cluster.announceProducerIds() }
        var settings = ProducerSettings()
        settings.idempotence = idempotence
        settings.batchBytes = 40_000
        fill(&settings)
        return Producer(cluster.client(), settings: settings)
    }

    private func flush(_ producer: Producer) -> Bool {
        var isDone = false
        producer.flush { isDone = true }
        return cluster.world.loop.advance { isDone }
    }

    /// Makes texts of about `size` bytes that hardly compress.
    private func texts(_ count: Int, size: Int) -> [String] {
        var random = SeededRandom(seed: 7)
        return (0..<count).map { number in
            "\(number) "
                + (0..<size).map { _ in String(UnicodeScalar(UInt8.random(in: 33...126, using: &random))) }.joined()
        }
    }

    @Test(arguments: [CompressionType.none, .lz4], [100, 1000])
    func `an oversized batch is split, preserving order, offsets and sequences`(codec: CompressionType, size: Int)
        throws
    {
        let producer = producer { $0.compression = codec }
        cluster.maxMessageBytes = 3000
        let texts = texts(400_000 / size, size: size)
        let offsets = Box<Int64>()
        for text in texts {
            producer.send(ProducerRecord(text, partition: 0), to: "t") {
                offsets.values.append((try? $0.get().offset.rawValue) ?? -1)
            }
        }
        #expect(flush(producer))
        #expect(cluster.values() == texts)
        #expect(offsets.values == Array(0..<Int64(texts.count)))
        #expect(Set(cluster.logs[0].map(\.header.producerId)) == [101])
        #expect(producer.bufferedBytes == 0)
        // Once the producer knows the size, it sends no batch that the broker rejects.
        let before = cluster.produceRequests.count
        let stored = cluster.logs[0].count
        for text in texts { producer.send(ProducerRecord(text, partition: 0), to: "t") }
        #expect(flush(producer))
        #expect(cluster.produceRequests.count - before == cluster.logs[0].count - stored)
    }

    @Test func `splitting stores every record without idempotence`() {
        let producer = producer(.off)
        cluster.maxMessageBytes = 3000
        let texts = texts(300, size: 400)
        for text in texts { producer.send(ProducerRecord(text, partition: 0), to: "t") }
        #expect(flush(producer))
        #expect(cluster.values().sorted() == texts.sorted())
    }

    @Test func `a single oversized record is reported and the others are stored`() {
        let producer = producer()
        cluster.maxMessageBytes = 3000
        for broker in cluster.brokers.values {
            broker.on(DescribeConfigsRequest.self) { request, _ in
                let limit = DescribeConfigsResponse.DescribeConfigsResourceResult {
                    $0.name = "max.message.bytes"
                    $0.value = "3000"
                }
                let result = DescribeConfigsResponse.DescribeConfigsResult {
                    $0.resourceName = request.resources[0].resourceName
                    $0.configs = [limit]
                }
                return .respond(DescribeConfigsResponse { $0.results = [result] })
            }
        }
        let failures = Box<FailedRecords>()
        producer.onFailure = { failures.values.append($0) }
        for number in 1...60 {
            var record = ProducerRecord(
                String(repeating: "x", count: number == 33 ? 5000 : 500) + "\(number)", partition: 0)
            record.tag = number
            producer.send(record, to: "t")
        }
        #expect(flush(producer))
        #expect(failures.only?.count == 1 && failures.only?.firstTag == 33)
        let text = failures.only.map { "\($0.error)" } ?? ""
        #expect(text.contains("a record of 50") && text.contains("the limit is 3000 (max.message.bytes)"), "\(text)")
        let stored = cluster.values().map { Int($0.drop { $0 == "x" }) }
        #expect(stored == (1...60).filter { $0 != 33 })
    }

    @Test func `a new producer sends its first batch alone to prevent reordering`() {
        let producer = producer { $0.batchBytes = 1000 }
        cluster.produceErrors = [.notEnoughReplicas]
        let texts = texts(50, size: 200)
        for text in texts { producer.send(ProducerRecord(text, partition: 0), to: "t") }
        #expect(flush(producer))
        #expect(cluster.values() == texts)
    }
}

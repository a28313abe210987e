// Tests a producer whose input arrives faster than the network can carry it.

import Basics
import Bytes
import ClientCore
import KafkaProtocol
import Records
import Testing

@Suite struct SlowLinkTests {
    private let cluster = FakeCluster(partitions: 4)
    private let value = ByteSlice([UInt8](repeating: 120, count: 100_000))

    /// Sends records whenever the buffer has capacity, and returns how many were stored.
    private func produce(_ count: Int, within time: Duration, _ fill: (inout ProducerSettings) -> Void) -> Int {
        var settings = ProducerSettings()
        settings.idempotence = .off
        settings.deliveryTimeout = .seconds(30)
        settings.adaptsBuffer = true
        fill(&settings)
        let producer = Producer(cluster.client(), settings: settings)
        let results = Box<Result<Delivery, ClientError>>()
        let loop = cluster.world.loop
        let end = loop.now + time
        for number in 0..<count {
            #expect(loop.advance(upTo: end - loop.now) { !producer.isFull })
            producer.send(ProducerRecord(partition: Int32(number % 4), value: value), to: "t") {
                results.values.append($0)
            }
        }
        producer.flush {}
        #expect(loop.advance(upTo: end - loop.now) { results.values.count == count })
        return results.values.count { $0.failure == nil }
    }

    @Test(arguments: [100_000, 300_000])
    func `records do not expire in the buffer, and the link stays busy`(bytesPerSecond: Int) {
        cluster.brokers[1]?.bytesPerSecond = bytesPerSecond
        #expect(produce(150, within: .seconds(16_000_000 / bytesPerSecond)) { _ in } == 150)
    }

    @Test func `a long delivery timeout does not make requests time out`() {
        cluster.brokers[1]?.bytesPerSecond = 100_000
        #expect(produce(150, within: .seconds(160)) { $0.deliveryTimeout = .seconds(600) } == 150)
        #expect((0..<4).map { cluster.values($0).count }.reduce(0, +) == 150)
    }

    @Test func `a constant delay does not keep the buffer small`() {
        cluster.brokers[1]?.delays[.produce] = .seconds(8)
        #expect(produce(120, within: .seconds(50)) { $0.batchBytes = 512 << 10 } == 120)
    }

    @Test func `with acks 0, a flush waits until the broker has received the records`() {
        cluster.brokers[1]?.bytesPerSecond = 100_000
        var settings = ProducerSettings()
        settings.acks = 0
        let producer = Producer(cluster.client(), settings: settings)
        producer.send(Array(repeating: ProducerRecord(partition: 0, value: value), count: 5), to: "t")
        var received: Int?
        producer.flush { [cluster] in received = cluster.values().count }
        #expect(cluster.world.loop.advance { received != nil })
        #expect(received == 5)
    }

    @Test func `batches do not linger while they fill a reduced buffer`() {
        #expect(produce(40, within: .seconds(1)) { ($0.linger, $0.batchBytes) = (.seconds(5), 4 << 20) } == 40)
    }

    @Test func `the buffer of a fast link grows to its full size`() {
        #expect(produce(150, within: .seconds(1)) { $0.batchBytes = 4 << 20 } == 150)
        #expect(cluster.logs[0].contains { $0.bytes.count > 1 << 20 })
    }
}

// Clients whose peer disappears without closing the connection, and clients during a long outage.

import Basics
import ClientCore
import KafkaProtocol
import Records
import Testing

@Suite struct GroupOutageTests {
    private let cluster = FakeCluster(partitions: 2)
    private var loop: ManualLoop { cluster.world.loop }

    @Test func `a member does not wait minutes for a coordinator that is gone`() throws {
        let broker = try #require(cluster.brokers[1])
        let coordinator = FakeCoordinator(broker, [[0, 1]])
        var isSilent = true
        var joins = 0
        broker.on(JoinGroupRequest.self) { request, _ in
            joins += 1
            guard !isSilent else { return .park }
            return .respond(
                JoinGroupResponse {
                    $0.generationId = 1
                    $0.protocolType = "consumer"
                    $0.protocolName = "range"
                    $0.leader = "another"
                    $0.memberId = "member"
                })
        }
        var settings = GroupConsumerSettings(group: "g", topics: ["t"])
        settings.reset = .earliest
        let consumer = GroupConsumer(cluster.client(), settings: settings)
        var reads: Set<Int32> = []
        consumer.onEvent = { event in
            if case .assigned(let begun) = event { reads.formUnion(begun.map(\.partition.partition)) }
        }
        consumer.start()
        #expect(loop.advance(upTo: .seconds(5)) { joins == 1 })
        // A rebalance may take that long: the coordinator responds, so the member waits.
        loop.advance(.seconds(200))
        #expect(joins == 1)
        broker.isDown = true
        loop.advance(.seconds(70))
        isSilent = false
        broker.isDown = false
        #expect(loop.advance(upTo: .seconds(60)) { reads == [0, 1] })
        #expect(joins == 2 && coordinator.leaves == 0)
    }

    @Test func `an outage does not end the idempotence of a producer`() throws {
        for broker in cluster.brokers.values { broker.on(InitProducerIdRequest.self) { _, _ in .hangUp } }
        var settings = ProducerSettings()
        settings.deliveryTimeout = .seconds(5)
        let producer = Producer(cluster.client(), settings: settings)
        var results: [Bool] = []
        func send(_ text: String) {
            producer.send(ProducerRecord(text, partition: 0), to: "t") { result in
                if case .success = result { results.append(true) } else { results.append(false) }
            }
        }
        send("lost")
        #expect(loop.advance { results == [false] })
        loop.advance(.seconds(30))
        cluster.announceProducerIds()
        send("stored")
        #expect(loop.advance { results == [false, true] })
        #expect(cluster.logs[0].map(\.header.producerId) == [101])
    }
}

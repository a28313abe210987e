// Tests controlled shutdown (KIP-631): a broker hands over leadership and exits once all other brokers have seen the
// change.

import Basics
import ClusterImage
import Controller
import KafkaProtocol
import Testing

@Suite struct HeartbeatTests {
    private static func shutdownHeartbeat(_ cluster: ReplicatedCluster, _ id: Int32) -> BrokerHeartbeatRequest {
        BrokerHeartbeatRequest {
            $0.brokerId = id
            $0.brokerEpoch = cluster.controller.image.brokers[NodeId(id)]?.epoch ?? -1
            $0.currentMetadataOffset = cluster.controller.image.endOffset.rawValue - 1
            $0.wantShutDown = true
        }
    }

    @Test func `controlled shutdown moves leaders, waits for other brokers, then fences`() throws {
        var cluster = try ReplicatedCluster()
        try cluster.create([[1, 2, 3]])
        let first = cluster.controller.processHeartbeat(Self.shutdownHeartbeat(cluster, 1), mayShutDown: true)
        #expect(!first.response.shouldShutDown && !first.records.isEmpty)
        cluster.commit(first.records)
        #expect(try cluster.partition().leader == NodeId(2))
        #expect(cluster.controller.activeBrokers(except: NodeId(1)) == ids(2, 3))
        let early = cluster.controller.processHeartbeat(Self.shutdownHeartbeat(cluster, 1), mayShutDown: false)
        #expect(!early.response.shouldShutDown && !early.response.isFenced && early.records.isEmpty)
        let last = cluster.controller.processHeartbeat(Self.shutdownHeartbeat(cluster, 1), mayShutDown: true)
        #expect(last.response.shouldShutDown && last.response.isFenced)
        cluster.commit(last.records)
        #expect(cluster.controller.image.brokers[NodeId(1)]?.isFenced == true)
        #expect(
            cluster.controller.processHeartbeat(Self.shutdownHeartbeat(cluster, 1), mayShutDown: false).response
                .shouldShutDown)
    }

    @Test func `controlled shutdown does not wait for stopping or fenced brokers`() throws {
        var cluster = try ReplicatedCluster()
        cluster.shutDown(2)
        cluster.fence(3)
        #expect(cluster.controller.activeBrokers(except: NodeId(1)).isEmpty)
    }

    @Test func `a broker with nothing to hand over shuts down immediately`() throws {
        var cluster = try ReplicatedCluster()
        try cluster.create([[2, 3]])
        let result = cluster.controller.processHeartbeat(Self.shutdownHeartbeat(cluster, 1), mayShutDown: false)
        #expect(result.response.shouldShutDown && !result.records.isEmpty)
    }
}

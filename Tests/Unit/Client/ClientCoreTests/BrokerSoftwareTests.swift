// How the admin client tells Apache Kafka from Martlet without sending a request that Kafka would log as an error.

import Basics
import ClientCore
import Environment
import KafkaProtocol
import Testing

@Suite struct BrokerSoftwareTests {
    private let cluster = FakeCluster()

    private func runsKafka(isMartlet: Bool = false, settings: [String] = [], error: ErrorCode = .none) throws -> Bool? {
        var described = DescribeConfigsResponse.DescribeConfigsResult()
        described.errorCode = error
        described.configs = settings.map { name in .init { $0.name = name } }
        let broker = try #require(cluster.brokers[1])
        broker.on(DescribeClusterRequest.self) { _, _ in .respond(DescribeClusterResponse { $0.isMartlet = isMartlet })
        }
        broker.on(DescribeConfigsRequest.self) { _, _ in .respond(DescribeConfigsResponse { $0.results = [described] })
        }
        let box = Box<Result<Bool, ClientError>>()
        Admin(cluster.client(), timeout: .seconds(10)).runsKafka(NodeId(1)) { box.values.append($0) }
        #expect(cluster.world.loop.advance(upTo: .seconds(10)) { !box.values.isEmpty })
        return try box.only?.get()
    }

    @Test func `a current broker identifies itself`() throws {
        #expect(try runsKafka(isMartlet: true) == false)
        #expect(cluster.brokers[1]?.count(.describeConfigs) == 0)
    }

    @Test func `other brokers are identified by their settings`() throws {
        #expect(try runsKafka() == true)
        #expect(try runsKafka(settings: ["log.durability"]) == false)
        #expect(try runsKafka(error: .clusterAuthorizationFailed) == false)
    }
}

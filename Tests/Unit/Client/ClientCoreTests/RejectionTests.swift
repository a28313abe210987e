// Tests TLS and authentication failures. The client must not keep retrying a permanent failure.

import Basics
import ClientCore
import Environment
import KafkaConnection
import KafkaProtocol
import Testing

@Suite struct RejectionTests {
    private let cluster = FakeCluster()
    private let limit = Duration.seconds(30)

    private func client(_ ports: [UInt16] = [1]) -> ClusterClient {
        cluster.client { $0.bootstrap = ports.map(cluster.world.address) }
    }

    private func requestMetadata(_ client: ClusterClient) -> Box<Result<ClusterMetadata, ClientError>> {
        let box = Box<Result<ClusterMetadata, ClientError>>()
        client.refreshMetadata(topics: [], deadline: client.loop.now + limit) { box.values.append($0) }
        return box
    }

    private func refuse(_ port: Int32, _ error: NetworkError) {
        cluster.brokers[port]?.on(ApiVersionsRequest.self) { _, _ in .fail(error) }
    }

    private func connections(_ port: Int32) -> Int { cluster.brokers[port]?.connectionCount ?? 0 }

    @Test func `a rejected password is not retried, even on other brokers`() {
        let error = NetworkError(.notAuthenticated, operation: "wrong")
        for port in Int32(1)...2 { refuse(port, error) }
        let box = requestMetadata(client([1, 2]))
        #expect(cluster.world.loop.advance(upTo: .milliseconds(100)) { !box.values.isEmpty })
        #expect(box.only?.failure?.connectionError?.isAuthenticationFailure == true)
        #expect(connections(1) + connections(2) == 1)
    }

    @Test func `an untrusted certificate fails the request quickly`() {
        refuse(1, NetworkError(.insecure, operation: "self-signed certificate"))
        let box = requestMetadata(client())
        #expect(cluster.world.loop.advance(upTo: .seconds(1)) { !box.values.isEmpty })
        #expect(box.only?.failure?.connectionError?.isTlsFailure == true && connections(1) == 3)
    }

    @Test func `one broker with a bad certificate does not keep a client from the others`() throws {
        refuse(1, NetworkError(.insecure, operation: "certificate has expired"))
        let box = requestMetadata(client([1, 2]))
        #expect(cluster.world.loop.advance(upTo: .seconds(1)) { !box.values.isEmpty })
        #expect(try box.only?.get().brokers.count == 2)
    }

    @Test func `retries stop on a listener that requires authentication`() {
        cluster.brokers[1]?.on(MetadataRequest.self) { _, _ in .hangUp }
        let box = requestMetadata(client())
        #expect(cluster.world.loop.advance(upTo: .seconds(1)) { !box.values.isEmpty })
        #expect(box.only?.failure == .channel(.unanswered(cluster.world.address(1), .metadata)) && connections(1) == 3)
    }

    @Test func `a proxy without a broker is retried with backoff until the deadline`() {
        cluster.brokers[1]?.on(ApiVersionsRequest.self) { _, _ in .hangUp }
        let box = requestMetadata(client())
        #expect(cluster.world.loop.advance { !box.values.isEmpty })
        #expect(cluster.world.loop.now >= Instant(nanoseconds: 0) + limit && (10...50).contains(connections(1)))
        let last = ChannelError.unanswered(cluster.world.address(1), .apiVersions)
        #expect(
            box.only?.failure == .timedOut("", last: .channel(last))
                && "\(ClientError.timedOut("", last: .channel(last)))" == "\(last)")
    }

    @Test func `a previously connected client keeps retrying after TLS failures`() throws {
        let client = client()
        let first = requestMetadata(client)
        #expect(cluster.world.loop.advance { !first.values.isEmpty })
        let announced = cluster.brokers[1]?.versions ?? ApiVersionsResponse()
        for port in Int32(1)...2 { refuse(port, NetworkError(.insecure, operation: "certificate has expired")) }
        for connection in cluster.world.network.connections { connection.hangUp() }
        let second = requestMetadata(client)
        cluster.world.loop.advance(.seconds(10))
        #expect(second.values.isEmpty)
        for port in Int32(1)...2 {
            cluster.brokers[port]?.on(ApiVersionsRequest.self, 0...4) { _, _ in .respond(announced) }
        }
        #expect(cluster.world.loop.advance(upTo: .seconds(5)) { !second.values.isEmpty })
        #expect(second.only?.isSuccess == true)
    }

    @Test func `a broker that accepts connections and is silent costs half a second, not the timeout`() throws {
        cluster.brokers[2]?.on(ApiVersionsRequest.self) { _, _ in .silence }
        let box = requestMetadata(client([2, 1]))
        let other = requestMetadata(client([1, 2]))
        #expect(cluster.world.loop.advance(upTo: .milliseconds(600)) { !box.values.isEmpty && !other.values.isEmpty })
        #expect(box.only?.isSuccess == true && other.only?.isSuccess == true)
    }
}

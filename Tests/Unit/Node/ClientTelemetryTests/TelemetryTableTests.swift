// Tests that GetTelemetrySubscriptions and PushTelemetry behave as in Kafka.

import Basics
import Bytes
import ClientTelemetry
import ClusterImage
import Environment
import KafkaProtocol
import Records
import Testing

@Suite struct TelemetryTableTests {
    private static let maxBytes: Int32 = 1 << 20

    /// A telemetry table with a test clock and cluster metadata.
    private struct Node {
        var table: TelemetryTable
        var image = ClusterImage(clusterId: "c")
        var now = Instant(nanoseconds: 0)

        init(_ limits: TelemetryTable.Limits = TelemetryTable.Limits()) { table = TelemetryTable(limits) }

        mutating func set(_ name: String, _ settings: [String: String?]) {
            for (key, value) in settings.sorted(by: { $0.key < $1.key }) {
                let record = ConfigRecord {
                    $0.resourceType = 16
                    $0.resourceName = name
                    $0.name = key
                    $0.value = value
                }
                image.replay(.config(record), at: image.endOffset)
            }
        }

        mutating func subscribe(_ client: TelemetryClient) -> GetTelemetrySubscriptionsResponse {
            table.subscribe(client, image: image, maxBytes: maxBytes, at: now)
        }

        mutating func push(
            _ client: TelemetryClient, _ subscription: Int32, bytes: [UInt8] = [1], compression: Int8 = 4,
            isTerminating: Bool = false
        ) -> ErrorCode {
            let request = PushTelemetryRequest {
                $0.clientInstanceId = client.instance
                $0.subscriptionId = subscription
                $0.terminating = isTerminating
                $0.compressionType = compression
                $0.metrics = ByteSlice(bytes)
            }
            return table.admit(request, of: client, image: image, maxBytes: maxBytes, at: now)
        }
    }

    private static func client(_ number: UInt64 = 1, id: String = "shop-1", port: UInt16 = 4000) -> TelemetryClient {
        TelemetryClient(
            Uuid(high: number, low: 7), software: ClientSoftware(clientId: id, name: "librdkafka", version: "2.16.0"),
            address: SocketAddress(host: "10.0.0.7", port: port))
    }

    @Test func `without subscriptions, no metrics are requested and no client is tracked`() {
        var node = Node()
        let response = node.subscribe(Self.client())
        #expect(response.errorCode == .none && response.requestedMetrics.isEmpty && response.pushIntervalMs == 300_000)
        #expect(response.acceptedCompressionTypes == [4, 3, 1, 2] && response.telemetryMaxBytes == Self.maxBytes)
        #expect(response.deltaTemporality && node.table.clients.isEmpty)
    }

    @Test func `a client gets the union of matching subscriptions and the shortest interval`() {
        var node = Node()
        node.set("a", ["metrics": "org.one.,org.two.", "interval.ms": "60000"])
        node.set("b", ["metrics": "org.two.,org.three.", "match": "client_id=shop-.*,client_software_name=librdkafka"])
        node.set("c", ["metrics": "*", "interval.ms": "100", "match": "client_id=shop"])
        node.set("d", ["metrics": "*", "match": "client_id=["])
        let response = node.subscribe(Self.client())
        #expect(
            response.requestedMetrics == ["org.one.", "org.three.", "org.two."] && response.pushIntervalMs == 60_000)
        let other = node.subscribe(Self.client(2, id: "shop"))
        #expect(
            other.requestedMetrics == ["*"] && other.pushIntervalMs == 100
                && other.subscriptionId != response.subscriptionId)
    }

    @Test func `premature subscription requests and pushes are throttled`() {
        var node = Node()
        var client = Self.client()
        node.set("a", ["metrics": "*", "interval.ms": "10000"])
        let id = node.subscribe(client).subscriptionId
        #expect(node.subscribe(client).errorCode == .throttlingQuotaExceeded)
        node.now = node.now + .seconds(5)
        #expect(node.push(client, id) == .none, "clients spread their first push")
        node.now = node.now + .seconds(5)
        #expect(node.push(client, id) == .throttlingQuotaExceeded)
        node.now = node.now + .seconds(5)
        #expect(node.push(client, id) == .none)
        #expect(node.push(client, id, isTerminating: true) == .none, "the last push may come at any time")
        #expect(node.push(client, id) == .invalidRequest, "nothing comes after the last one")
        client.instance = .zero
        #expect(node.push(client, id) == .invalidRequest)
    }

    @Test func `after a subscription change, a client must resubscribe and is not throttled`() {
        var node = Node()
        let client = Self.client()
        node.set("a", ["metrics": "*"])
        let id = node.subscribe(client).subscriptionId
        #expect(node.push(client, id) == .none)
        node.set("a", ["metrics": "org."])
        #expect(node.push(client, id) == .unknownSubscriptionId)
        let next = node.subscribe(client)
        #expect(next.errorCode == .none && next.subscriptionId != id && node.push(client, next.subscriptionId) == .none)
    }

    @Test func `a push that is too large or uses unsupported compression is rejected`() {
        var node = Node()
        let client = Self.client()
        node.set("a", ["metrics": "*", "interval.ms": "100"])
        let id = node.subscribe(client).subscriptionId
        #expect(node.push(client, id, compression: 9) == .unsupportedCompressionType)
        #expect(node.subscribe(client).errorCode == .none)
        let large = [UInt8](repeating: 0, count: Int(Self.maxBytes) + 1)
        #expect(node.push(client, id, bytes: large) == .telemetryTooLarge)
    }

    @Test func `decompression bombs and invalid payloads are rejected`() throws {
        let bomb = try CompressionType.zstd.compress(ByteSlice([UInt8](repeating: 0, count: 1 << 22)))
        let push = TelemetryTable.Push(time: .none, compression: .zstd, bytes: bomb)
        #expect(push.rejection(maxDecompressedBytes: 1 << 20) == .telemetryTooLarge)
        #expect(
            TelemetryTable.Push(time: .none, compression: .zstd, bytes: ByteSlice([1, 2])).rejection(
                maxDecompressedBytes: 99)
                == .invalidRecord)
        #expect(
            TelemetryTable.Push(time: .none, compression: .none, bytes: ByteSlice([0x0a, 9])).rejection(
                maxDecompressedBytes: 99)
                == .invalidRecord)
    }

    @Test func `the client and byte limits evict the least recently active clients`() {
        var limits = TelemetryTable.Limits()
        limits.clients = 3
        limits.bytes = 250
        var node = Node(limits)
        node.set("a", ["metrics": "*"])
        for number in 1...5 as ClosedRange<UInt64> {
            node.now = node.now + .seconds(1)
            let client = Self.client(number)
            #expect(node.push(client, node.subscribe(client).subscriptionId) == .none)
            let push = TelemetryTable.Push(
                time: .none, compression: .none, bytes: ByteSlice([UInt8](repeating: 0, count: 100)))
            node.table.store(push, of: client.instance)
        }
        let clients = node.table.clients.sorted { $0.client.instance < $1.client.instance }
        #expect(
            clients.map(\.client.instance.high) == [3, 4, 5] && clients.map { $0.push != nil } == [false, true, true])
        node.table.remove(clients[2].client.instance)
        node.now = node.now + .seconds(3600)
        _ = node.subscribe(Self.client(9))
        #expect(node.table.clients.map(\.client.instance.high) == [9], "silent clients are forgotten")
    }
}

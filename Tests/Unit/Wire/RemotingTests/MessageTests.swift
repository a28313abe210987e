import Bytes
import Records
import Remoting
import Testing

@Suite struct MessageTests {
    private func pairs(_ properties: MessageProperties) -> [String] {
        properties.map { "\($0.name.string)=\($0.value.string)" }
    }

    private func send(_ body: ByteSlice, systemFlags: Int = 0, isBatch: Bool = false) throws -> SendRequest {
        let fields: RemotingFields = [
            "a": "group", "b": "orders", "e": "0", "f": "\(systemFlags)", "g": "1", "h": "0", "m": "\(isBatch)",
        ]
        return try SendRequest(RemotingFrame(.request, code: RequestCode.sendV2.rawValue, fields: fields, body: body))
    }

    private func batchEntry(_ body: String, properties: String = "", flag: Int32 = 0) -> [UInt8] {
        let parts: [[UInt8]] = [
            bigEndian(Int32(22 + body.utf8.count + properties.utf8.count)), bigEndian(Int64(0)), bigEndian(flag),
            bigEndian(Int32(body.utf8.count)), Array(body.utf8), bigEndian(Int16(properties.utf8.count)),
            Array(properties.utf8),
        ]
        return parts.flatMap(\.self)
    }

    private func messages(inBatch batch: [UInt8]) throws -> [SendRequest.Message] {
        try send(ByteSlice(batch), isBatch: true).messages(in: ByteSlice(batch))
    }

    // MARK: Properties

    @Test func `incomplete properties are skipped, and the last of a name applies`() {
        let properties = MessageProperties(bytes("a\u{1}1\u{2}\u{2}b\u{2}\u{1}2\u{2}c\u{1}\u{2}a\u{1}3\u{1}4"))
        #expect(pairs(properties) == ["a=1", "a=3\u{1}4"])
        #expect(properties["a"] == bytes("3\u{1}4") && properties["c"] == nil)
    }

    @Test func `invalid UTF-8 in properties is replaced`() {
        #expect(pairs(MessageProperties(ByteSlice([0x61, 1, 0xff, 2]))) == ["a=\u{fffd}"])
    }

    @Test func `the builder omits properties that a client could not read`() {
        var builder = MessageProperties.Builder(capacity: 0)
        for (name, value) in [("", "v"), ("n", ""), ("n\u{1}", "v"), ("n\u{2}", "v"), ("n", "v\u{2}")] {
            builder.add(name, value: value)
        }
        builder.add(bytes("n"), value: ByteSlice([0xff]))
        builder.add("b", value: String(repeating: "x", count: MessageProperties.maxBytes - 2))
        builder.add("a", value: String(repeating: "x", count: MessageProperties.maxBytes - 3))
        let properties = builder.finish()
        #expect(properties.map(\.name.string) == ["a"] && properties.bytes.count == MessageProperties.maxBytes)
    }

    // MARK: Origins and delivered messages

    @Test(arguments: ["10.0.0.1", "fe80::1"], ["10.0.0.2", "::1"])
    func `a message survives a round trip`(bornAddress: String, storeAddress: String) throws {
        let bornHost = try #require(MessageHost(bornAddress, port: 65_535))
        let origin = MessageOrigin(flag: -1, bornTime: 17, bornHost: bornHost, retryCount: 3)
        #expect(MessageOrigin(header: origin.header) == origin)
        let message = DeliveredMessage(
            topic: "orders", queue: 2, offset: 5, position: .max, origin: origin, storeTime: 18,
            storeHost: try #require(MessageHost(storeAddress, port: 9876)),
            properties: MessageProperties(bytes("TAGS\u{1}a\u{2}")), body: bytes("body"))
        let encoded = DeliveredMessage.encode([message, message])
        #expect(encoded.count == 2 * message.byteCount)
        let decoded = try DeliveredMessage.decode(encoded)
        #expect(decoded.map(\.origin) == [origin, origin] && decoded.last?.storeHost == message.storeHost)
        #expect(DeliveredMessage.encode(decoded) == encoded)
    }

    @Test func `a malformed origin header is ignored`() {
        let valid = MessageOrigin(bornTime: 1).header.array
        var malformed = (0..<valid.count).map { Array(valid.prefix($0)) }
        malformed += [valid + [0], [1] + valid.dropFirst(), valid.dropLast(4) + [0, 1, 0, 0]]
        for header in malformed { #expect(MessageOrigin(header: ByteSlice(header)) == nil) }
    }

    @Test func `a message ID consists of the address, the port and the position`() {
        #expect(
            MessageHost("127.0.0.1", port: 10_911)?.offsetMessageId(of: 38_256) == "7F00000100002A9F0000000000009570")
        #expect(MessageHost("node1", port: 9876) == nil)
    }

    // MARK: Sends

    @Test func `a batch is split into its messages`() throws {
        let found = try messages(inBatch: batchEntry("one", properties: "a\u{1}1", flag: 7) + batchEntry(""))
        #expect(found.map(\.body.string) == ["one", ""] && found.map(\.flag) == [7, 0])
        #expect(found.map { pairs($0.properties) } == [["a=1"], []])
    }

    @Test func `a truncated or overlong batch is an illegal message`() throws {
        let entry = batchEntry("one", properties: "a\u{1}1")
        let full = Array(repeatElement(batchEntry(""), count: SendRequest.maxBatchCount).joined())
        #expect(try messages(inBatch: full).count == SendRequest.maxBatchCount)
        for batch in (0..<entry.count).map({ Array(entry.prefix($0)) }) + [full + entry] {
            #expect(#expect(throws: Refusal.self) { try messages(inBatch: batch) }?.code == .illegalMessage)
        }
    }

    @Test func `decompression stops at the limit, and refuses damaged input`() throws {
        let plain = bytes(String(repeating: "z", count: 100))
        let bodies: [Int: ByteSlice] = [
            0x001: ByteSlice([0x78, 0x9c, 0xab, 0xaa, 0xa2, 0x3d, 0x00, 0x00, 0x67, 0x8f, 0x2f, 0xa9]),
            0x101: try CompressionType.lz4.compress(plain), 0x201: try CompressionType.zstd.compress(plain),
        ]
        for (flags, body) in bodies {
            #expect(try send(body, systemFlags: flags).decompressedBody(limit: 100) == plain)
            #expect(try send(body, systemFlags: flags).decompressedBody(limit: 99) == nil)
            let damaged = try send(body.prefix(body.count - 5), systemFlags: flags)
            #expect(#expect(throws: Refusal.self) { try damaged.decompressedBody(limit: 100) }?.code == .illegalMessage)
        }
    }

    // MARK: JSON bodies

    @Test func `a heartbeat may have numbers for enums, and one invalid subscription`() throws {
        let heartbeat = try Heartbeat(
            bytes(
                """
                {"clientID":"c","producerDataSet":[{"groupName":"p"}],"consumerDataSet":[
                  {"groupName":"broadcast","messageModel":0},
                  {"groupName":"shared","messageModel":1,"subscriptionDataSet":[
                    {"topic":"tags","subString":"a || b","subVersion":"17"},
                    {"topic":"sql","subString":"n > 1","expressionType":"SQL92","subVersion":18},
                    {"topic":"class","subString":"com.example.Filter","classFilterMode":true}]}]}
                """))
        #expect(heartbeat.producerGroups == ["p"] && heartbeat.consumers.map(\.isBroadcast) == [true, false])
        let subscriptions = heartbeat.consumers[1].subscriptions
        #expect(try subscriptions["tags"]?.get() == Subscription(.tags, expression: "a || b", version: 17))
        #expect(try subscriptions["sql"]?.get() == Subscription(.sql, expression: "n > 1", version: 18))
        #expect(#expect(throws: Refusal.self) { try subscriptions["class"]?.get() }?.code == .invalidFilter)
    }

    @Test func `a JSON body with missing, long or too many entries is refused`() {
        func list(_ entry: String) -> String {
            repeatElement(entry, count: Heartbeat.maxCount + 1).joined(separator: ",")
        }
        let heartbeats = [
            "", "{}", #"{"clientID":""}"#, #"{"clientID":"\#(String(repeating: "c", count: 1025))"}"#,
            #"{"clientID":"c","consumerDataSet":[{}]}"#, #"{"clientID":"c"}"# + String(repeating: " ", count: 4 << 20),
            #"{"clientID":"c","producerDataSet":[\#(list(#"{"groupName":"p"}"#))]}"#,
        ]
        for body in heartbeats { #expect(throws: Refusal.self) { try Heartbeat(bytes(body)) } }
        let queues = [
            #"{"topic":"t","brokerName":"b"}"#, #"{"topic":"t","brokerName":"b","queueId":2147483648}"#,
            list(#"{"topic":"t","brokerName":"b","queueId":0}"#),
        ]
        for queue in queues {
            let body = bytes(#"{"consumerGroup":"g","clientId":"c","mqSet":[\#(queue)]}"#)
            #expect(throws: Refusal.self) { try LockRequest(body) }
        }
    }
}

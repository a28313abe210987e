import Basics
import Bytes
import Remoting
import Testing

/// Checks the codec against the traffic of RocketMQ's own Java, Go and C++ clients and its broker.
@Suite struct RecordedTests {
    private func check(_ bytes: ByteSlice, code: Json?, fields: Json?) throws -> RemotingFrame {
        let frame = try RemotingFrame(decoding: bytes)
        #expect(Int64(frame.code) == code?.integer)
        if case .members(let members) = fields {
            for member in members { #expect(frame.fields[member.name] == member.value.text) }
        }
        #expect(try RemotingFrame(decoding: frame.bytes) == frame)
        return frame
    }

    @Test func `all frames decode to their recorded codes and fields`() throws {
        #expect(try Exchange.all.count == 303)
        for exchange in try Exchange.all {
            let expected = exchange.expected
            let request = try check(exchange.request, code: expected["code"], fields: expected["fields"])
            #expect(RequestCode(rawValue: request.code) != nil || NotificationCode(rawValue: request.code) != nil)
            guard let bytes = exchange.response else { continue }
            let response = try check(bytes, code: expected["response_code"], fields: expected["response_fields"])
            #expect(response.kind == .response && response.opaque == request.opaque)
        }
    }

    @Test func `all signatures are valid, and only for their secret`() throws {
        let signed = try Exchange.all.map { try RemotingFrame(decoding: $0.request) }
            .filter { $0.fields["Signature"] != nil }
        #expect(signed.count == 168)
        for request in signed {
            #expect(try request.signature(secret: "app-secret") == request.fields["Signature"])
            #expect(try request.signature(secret: "other") != request.fields["Signature"])
        }
    }

    @Test func `all sends yield their messages`() throws {
        let sends = try Exchange.requests(.send, .sendV2, .sendBatch, .replyV2).map { try SendRequest($0) }
        #expect(Set(sends.filter(\.isCompressed).map(\.systemFlags)) == [0x001, 0x101, 0x201, 0x301])
        #expect(sends.count(where: \.isBatch) == 5)
        for send in sends {
            let body = try #require(try send.decompressedBody(limit: RemotingFrame.maxBytes))
            #expect(!send.isCompressed || body.count > send.body.count)
            #expect(try (send.messages(in: body).count > 1) == send.isBatch)
        }
    }

    @Test func `all heartbeats and lock requests are understood`() throws {
        let consumers = try Exchange.requests(.heartbeat).flatMap { try Heartbeat($0.body).consumers }
        #expect(try !consumers.flatMap(\.subscriptions.values).map { try $0.get() }.isEmpty)
        let locks = try Exchange.requests(.lockQueues, .unlockQueues).map { try LockRequest($0.body) }
        #expect(locks.count == 8 && locks.allSatisfy { !$0.queues.isEmpty })
    }

    @Test func `messages are encoded as RocketMQ's broker encodes them`() throws {
        var count = 0
        for exchange in try Exchange.all where exchange.expected["code"]?.integer == 11 {
            var rest = try RemotingFrame(decoding: try #require(exchange.response)).body
            for message in try DeliveredMessage.decode(rest) {
                let recorded = rest.prefix(message.byteCount)
                rest = rest.dropFirst(message.byteCount)
                // Martlet sets neither the flags for compression and transactions nor a transaction's offset.
                guard recorded.load(Int32.self, at: 36) == 0 else { continue }
                #expect(DeliveredMessage.encode([message]) == recorded)
                count += 1
            }
        }
        #expect(count > 50)
    }

    @Test func `a mutated frame is refused or survives a round trip`() throws {
        let frames = try Exchange.all.flatMap { [$0.request, $0.response ?? $0.request] }.filter { $0.count < 2000 }
        var random = SeededRandom(seed: 1)
        var decodedCount = 0
        for _ in 0..<2000 {
            var bytes = try #require(frames.randomElement(using: &random)).array
            for _ in 0..<Int.random(in: 1...3, using: &random) {
                let replacements: [UInt8] = [0, 1, 2, 0x2d, 0x39, 0x7f, 0xff, .random(in: 0...255, using: &random)]
                bytes[Int.random(in: bytes.indices, using: &random)] = replacements.randomElement(using: &random) ?? 0
            }
            guard let frame = try? RemotingFrame(decoding: ByteSlice(bytes)) else { continue }
            decodedCount += 1
            #expect(try RemotingFrame(decoding: frame.bytes) == frame)
            // The other parsers may refuse the frame, but must not trap.
            if let send = try? SendRequest(frame), let body = try? send.decompressedBody(limit: 1 << 20) {
                _ = try? send.messages(in: body).map { Array($0.properties) }
            }
            _ = try? Heartbeat(frame.body)
            _ = try? LockRequest(frame.body)
            _ = try? DeliveredMessage.decode(frame.body).map { Array($0.properties) }
        }
        #expect((200..<1800).contains(decodedCount))
    }
}

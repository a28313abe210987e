// Fuzzes RocketMQ's frames, send batches, JSON bodies and origin headers.

import Bytes
import Remoting

/// `bytes` is a frame without its length.
func fuzzRemotingFrame(_ bytes: [UInt8]) {
    guard let frame = try? RemotingFrame(decoding: ByteSlice(bytes)) else { return }
    var encoded: [UInt8] = []
    for case .bytes(let chunk) in frame.encoded { encoded += chunk.array }
    let whole = ByteSlice(encoded)
    precondition(Int(whole.load(Int32.self, at: 0)) == whole.count - 4, "a frame begins with its length")
    // Escaping can make a header six times as long.
    precondition(
        (try? RemotingFrame(decoding: whole.dropFirst(4))) == frame || 8 * bytes.count > RemotingFrame.maxHeaderBytes,
        "a frame survives a round trip")
    precondition(frame.signedBytes.array.reversed().starts(with: frame.body.array.reversed()), "the body is signed")
    if let send = try? SendRequest(frame) { check(send) }
}

/// `codec` is 0 for a plain batch, and otherwise selects a compression type.
func fuzzRemotingBatch(codec: Int, _ bytes: [UInt8]) {
    let fields: RemotingFields = [
        "a": "group", "b": "topic", "e": "0", "f": "\(codec == 0 ? 0 : codec << 8 | 1)", "g": "0", "h": "0",
        "m": "true",
    ]
    let frame = RemotingFrame(.request, code: RequestCode.sendBatch.rawValue, fields: fields, body: ByteSlice(bytes))
    guard let send = try? SendRequest(frame) else { preconditionFailure("the fields are valid") }
    check(send)
}

private func check(_ send: SendRequest) {
    let limit = 1 << 20
    guard let body = try? send.decompressedBody(limit: limit), let messages = try? send.messages(in: body) else {
        return
    }
    precondition(!send.isCompressed || body.count <= limit, "decompression stops at the limit")
    precondition((1...SendRequest.maxBatchCount).contains(messages.count), "a send has a bounded number of messages")
    for message in messages where message.properties.bytes.count < MessageProperties.maxBytes {
        var builder = MessageProperties.Builder(capacity: 0)
        for (name, value) in message.properties { builder.add(name, value: value) }
        let rebuilt = builder.finish()
        precondition(rebuilt.elementsEqual(message.properties, by: ==), "properties survive a round trip")
    }
}

func fuzzRemotingBody(_ bytes: [UInt8]) {
    let body = ByteSlice(bytes)
    if let heartbeat = try? Heartbeat(body) {
        let names = [heartbeat.clientId] + heartbeat.producerGroups + heartbeat.consumers.map(\.group)
        precondition(names.allSatisfy { !$0.isEmpty }, "clients and groups have names")
    }
    for queue in (try? LockRequest(body))?.queues ?? [] {
        let echoed = try? Json(requestBody: queue.json.bytes)
        precondition((try? echoed?.name("topic")) == queue.topic, "a response names a queue as its request did")
    }
    if let subscription = (try? Json(requestBody: body))?["subscriptionData"] { _ = try? Subscription(subscription) }
}

/// Any Kafka producer can set this header, and its contents end up in the messages of RocketMQ consumers.
func fuzzRemotingOrigin(_ bytes: [UInt8]) {
    guard let origin = MessageOrigin(header: ByteSlice(bytes)) else { return }
    precondition(
        origin.retryCount >= 0 && MessageOrigin(header: origin.header) == origin, "an origin survives a round trip")
    let message = DeliveredMessage(
        topic: "topic", queue: 0, offset: 0, position: 0, origin: origin, storeTime: 0, storeHost: .unknown,
        properties: MessageProperties(.empty), body: .empty)
    let delivered = try? DeliveredMessage.decode(DeliveredMessage.encode([message]))
    precondition(delivered?.map(\.origin) == [origin], "a client can read the message")
}

// Round trips of the calls that a broker sends to a queue leader for selectors, browsers and JMS sessions.

import AmqpEncoding
import Bytes
import QueueEngine
import Selectors
import Testing

private func roundTrip(_ call: QueueCall) throws -> QueueCall {
    var writer = ByteWriter(capacity: 256)
    writer.put(call)
    var reader = PeerMessageReader(writer.finishSlice())
    let decoded = try reader.call()
    let isAtEnd = reader.isAtEnd
    #expect(isAtEnd)
    return decoded
}

@Suite struct PeerEncodingTests {
    @Test func `drains, reads and a paused prefetch are decoded unchanged`() throws {
        let calls: [QueueCall] = [
            .request(number: 1, .drain(consumer: 7)), .request(number: 2, .read(id: 1 << 40)),
            .setPrefetch(consumer: 7, prefetch: .paused), .detachDelivery(id: 1 << 40, consumer: 7),
        ]
        for call in calls { #expect(try String(describing: roundTrip(call)) == String(describing: call)) }
        // The tag of `setPrefetch`, consumer 7 and a prefetch of -2, as varlongs.
        var reader = PeerMessageReader(ByteSlice([8, 14, 3]))
        #expect(throws: (any Error).self) { try reader.call() }
    }

    @Test func `settled ranges are encoded as single IDs, and a get as consumer 0`() throws {
        let call = QueueCall.settle(IdList([5, 6, 7, 2, 2]), consumer: nil, .rejected)
        var writer = ByteWriter(capacity: 16)
        writer.put(call)
        let encoded = writer.finishSlice().array
        #expect(encoded == [2, 5, 5, 6, 7, 2, 2, 0, 2].map { 2 * $0 })
        #expect(try String(describing: roundTrip(call)) == String(describing: call))
    }

    @Test(arguments: 0..<64)
    func `each combination of consumer options is decoded unchanged`(bits: Int) throws {
        func has(_ bit: Int) -> Bool { bits & (1 << bit) != 0 }
        var options = ConsumerOptions(
            id: 7, client: .max, prefetch: .paused, priority: -3, isExclusive: has(0), start: .offset(9))
        options.isBrowser = has(1)
        options.browseEnd = has(1) ? 12 : 0
        options.usesGroups = has(2)
        options.isStandby = has(3)
        options.isCanceled = has(4)
        options.selector = has(5) ? try Selector("city = 'Zürich'") : nil
        var attachment = Attachment.empty
        attachment.consumers = [options]
        guard case .attach(let decoded) = try roundTrip(.attach(attachment)), var copy = decoded.consumers.first else {
            Issue.record("expected an attachment with a consumer")
            return
        }
        #expect(copy.selector == options.selector)
        copy.selector = nil
        options.selector = nil
        #expect(String(describing: copy) == String(describing: options))
    }
}

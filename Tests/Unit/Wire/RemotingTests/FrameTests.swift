import Bytes
import Remoting
import Testing

private let encodings = [RemotingFrame.Encoding.json, .binary]

@Suite struct FrameTests {
    private func decode(json: String) throws -> RemotingFrame {
        try RemotingFrame(decoding: frameBytes(header: json.utf8))
    }

    @Test(arguments: encodings, [RemotingFrame.Kind.request, .oneWayRequest, .response])
    func `a frame survives a round trip`(encoding: RemotingFrame.Encoding, kind: RemotingFrame.Kind) throws {
        // The large body is spliced instead of copied.
        for body in [ByteSlice.empty, bytes("body"), ByteSlice([UInt8](repeating: 0xff, count: 1 << 20))] {
            var frame = RemotingFrame(
                kind, code: 310, fields: ["i": "TAGS\u{1}a\u{2}", "订单": "\"\\\n🙂", "empty": ""], body: body)
            frame.encoding = encoding
            frame.opaque = .min
            frame.remark = "größe"
            #expect(try RemotingFrame(decoding: frame.bytes) == frame)
        }
    }

    @Test func `a binary header has RocketMQ's layout`() {
        var frame = RemotingFrame(.response, code: 17, fields: ["a": "bc"], body: bytes("z"))
        frame.encoding = .binary
        frame.opaque = 5
        frame.remark = "r"
        let numbers: [UInt8] = [0, 17, 0, 1, 0x99, 0, 0, 0, 5, 0, 0, 0, 1]
        let texts: [UInt8] = [0, 0, 0, 1, 0x72, 0, 0, 0, 9, 0, 1, 0x61, 0, 0, 0, 2, 0x62, 0x63]
        #expect(frame.bytes.array == frameBytes(header: numbers + texts, encoding: 1).array + [0x7a])
    }

    @Test func `bare values and a final newline are accepted`() throws {
        let frame = try decode(
            json: #"{"code":1,"flag":0,"opaque":2,"extFields":{"a":-3,"b":true,"c":null,"d":1}}"# + "\n")
        #expect(frame.fields == ["a": "-3", "b": "true", "d": "1"])
        #expect(frame.fields.isTrue("b") && frame.fields.isTrue("d") && !frame.fields.isTrue("a"))
    }

    @Test(arguments: [
        "", "[]", "{", #"{"flag":0,"opaque":0}"#, #"{"code":1,"opaque":0}"#, #"{"code":1,"flag":0}"#,
        #"{"code":2147483648,"flag":0,"opaque":0}"#, #"{"code":1.5,"flag":0,"opaque":0}"#,
        #"{"code":1,"flag":0,"opaque":0,"extFields":{"a":[]}}"#,
    ])
    func `a malformed JSON header is refused`(header: String) {
        #expect(throws: DecodeError.self) { try decode(json: header) }
    }

    @Test func `an unknown encoding is refused`() {
        let header = #"{"code":1,"flag":0,"opaque":0}"#
        #expect(throws: DecodeError.self) { try RemotingFrame(decoding: frameBytes(header: header.utf8, encoding: 2)) }
    }

    @Test(arguments: encodings)
    func `a truncated frame or header is refused`(encoding: RemotingFrame.Encoding) {
        var frame = RemotingFrame(.request, code: 11, fields: ["topic": "orders"])
        frame.encoding = encoding
        let whole = frame.bytes
        for count in 0..<whole.count {
            #expect(throws: DecodeError.self) { try RemotingFrame(decoding: whole.prefix(count)) }
            let shortened = frameBytes(header: whole.array.prefix(count).dropFirst(4), encoding: encoding.rawValue)
            #expect(throws: DecodeError.self) { try RemotingFrame(decoding: shortened) }
        }
    }

    @Test(arguments: encodings)
    func `the size of a header and its number of fields are limited`(encoding: RemotingFrame.Encoding) throws {
        var large = RemotingFrame(.request, code: 10, fields: ["a": ""])
        large.encoding = encoding
        var many = large
        let padding = String(repeating: "x", count: RemotingFrame.maxHeaderBytes - (large.bytes.count - 4))
        large.fields = ["a": padding]
        for number in 1..<256 { many.fields.add("f\(number)", value: "") }
        #expect(try RemotingFrame(decoding: large.bytes) == large && RemotingFrame(decoding: many.bytes) == many)

        large.fields = ["a": padding + "x"]
        many.fields.add("last", value: "")
        #expect(throws: DecodeError.self) { try RemotingFrame(decoding: large.bytes) }
        #expect(throws: DecodeError.self) { try RemotingFrame(decoding: many.bytes) }
    }

    @Test func `an integer field is checked, and has its default only if it is missing or empty`() throws {
        let fields: RemotingFields = ["small": "-7", "large": "2147483648", "empty": "", "text": "x"]
        #expect(try fields.integer("small") == Int32(-7) && fields.integer("large") == Int64(1) << 31)
        #expect(try fields.integer("empty", default: 4) == 4 && fields.integer("missing", default: 4) == 4)
        for name in ["large", "text"] { #expect(throws: Refusal.self) { try fields.integer(name, default: Int32(4)) } }
        for name in ["empty", "missing"] { #expect(throws: Refusal.self) { try fields.integer(name) as Int32 } }
    }

    @Test func `a signature covers the other values in the order of their names, and then the body`() {
        let fields: RemotingFields = ["b": "3", "Signature": "x", "a": "2", "AccessKey": "1"]
        #expect(RemotingFrame(.request, code: 10, fields: fields, body: bytes("4")).signedBytes == bytes("1234"))
    }

    @Test func `a repeated field is signed once, with the value that lookups find`() {
        let frame = RemotingFrame(.request, code: 10, fields: ["topic": "first", "topic": "second"])
        #expect(frame.signedBytes == bytes("first") && frame.fields["topic"] == "first")
    }

    @Test func `only old Java clients leave a field unsigned`() {
        var frame = RemotingFrame(.request, code: 12, fields: ["key": "k", "_UNIQUE_KEY_QUERY": "true"])
        #expect(frame.signedBytes == bytes("truek"))
        frame.version = 399
        #expect(frame.signedBytes == bytes("k"))
    }
}

import Amqp
import Basics
import Bytes
import Testing

private func frame(_ kind: UInt8, channel: UInt8 = 1, _ payload: [UInt8]) -> [UInt8] {
    [kind, 0, channel] + long(payload) + [0xCE]
}

private func long(_ bytes: [UInt8]) -> [UInt8] {
    (0..<4).reversed().map { UInt8(truncatingIfNeeded: bytes.count >> ($0 * 8)) } + bytes
}

private func publish(_ body: [UInt8], channel: UInt8 = 1, size: Int? = nil) -> [[UInt8]] {
    let length = (0..<8).reversed().map { UInt8(truncatingIfNeeded: (size ?? body.count) >> ($0 * 8)) }
    let parts = stride(from: 0, to: body.count, by: 100).map {
        frame(3, channel: channel, Array(body[$0..<min($0 + 100, body.count)]))
    }
    return [
        frame(1, channel: channel, [0, 60, 0, 40, 0, 0, 0, 1, 113, 0]),
        frame(2, channel: channel, [0, 60, 0, 0] + length + [0, 0]),
    ] + parts
}

/// The number of commands in a stream that arrives in `parts`.
private func commandCount(_ parts: [[UInt8]]) throws(AmqpError) -> Int {
    var frames = FrameReader(maxFrame: 8192)
    var assembler = CommandAssembler()
    var count = 0
    for part in parts {
        var rest = ByteSlice(part)
        while let frame = try frames.next(from: &rest) { if try assembler.add(frame) != nil { count += 1 } }
    }
    return count
}

private func error(_ parts: [[UInt8]]) -> AmqpError.Code? {
    do {
        _ = try commandCount(parts)
        return nil
    } catch {
        return error.code
    }
}

@Suite struct WireTests {
    private let body = [UInt8](repeating: 7, count: 250)

    @Test func `a stream has the same commands wherever it is cut`() throws {
        let stream = Array((publish(body) + [frame(8, channel: 0, [])] + publish([])).joined())
        for cut in 0...stream.count { #expect(try commandCount([Array(stream[..<cut]), Array(stream[cut...])]) == 2) }
        #expect(try commandCount(stream.map { [$0] }) == 2)
    }

    @Test func `the frames of two channels may alternate`() throws {
        #expect(try commandCount(zip(publish(body), publish(body, channel: 2)).flatMap { [$0, $1] }) == 2)
    }

    @Test func `a frame that is too long is refused by its head`() {
        #expect(error([[1, 0, 1, 0, 0, 0x20, 0]]) == .frameError)
        #expect(error([[1, 0, 1, 255, 255, 255, 255]]) == .frameError)
    }

    @Test func `frames out of their order end the connection`() {
        let frames = publish(body)
        #expect(error([frames[2]]) == .unexpectedFrame)
        #expect(error([frames[0], frames[2]]) == .unexpectedFrame)
        #expect(error([frames[0], frames[1], frames[0]]) == .unexpectedFrame)
        #expect(error(publish(body, size: 150)) == .frameError)
    }

    @Test func `the channels of a connection cannot announce more than two of the longest messages at a time`() {
        let heads = (1...3).map { publish([], channel: $0, size: 12 << 20) }
        #expect(error(heads[0] + heads[1]) == nil)
        #expect(error(Array(heads.joined())) == .resourceError)
    }

    @Test func `a table with values of all types goes out as it came`() throws {
        let sizes: [(Unicode.Scalar, Int)] = [
            ("t", 1), ("b", 1), ("B", 1), ("s", 2), ("u", 2), ("I", 4), ("i", 4), ("l", 8), ("f", 4), ("d", 8),
            ("D", 5), ("T", 8),
            ("V", 0),
        ]
        var fields = sizes.flatMap {
            [1, UInt8(ascii: $0), UInt8(ascii: $0)] + [UInt8](repeating: $0 == "t" ? 1 : 0xF1, count: $1)
        }
        for letter: Unicode.Scalar in ["S", "x"] { fields += [1, 0xFF, UInt8(ascii: letter)] + long([0xFF, 0]) }
        fields += [0, UInt8(ascii: "A")] + long([UInt8(ascii: "F")] + long(fields))
        var reader = FieldReader(ByteSlice(long(fields)))
        var writer = ByteWriter(capacity: 16)
        writer.write(table: try reader.table())
        let written = writer.finishSlice().array
        #expect(written == long(fields))
    }

    @Test func `tables that lie too deep in each other are refused`() {
        var reader = FieldReader(
            ByteSlice((0..<1000).reduce(long([])) { inner, _ in long([0, UInt8(ascii: "F")] + inner) }))
        #expect(throws: AmqpError.self) { try reader.table() }
    }

    @Test(arguments: 0..<8) func `changed bytes give commands or an error, and properties that can be read again`(
        seed: UInt64
    )
        throws
    {
        var random = SeededRandom(seed: seed)
        let properties: [UInt8] =
            [0xB0, 0x40, 1, 97] + long([1, 97, UInt8(ascii: "A")] + long([UInt8(ascii: "b"), 1])) + [2] + body.prefix(8)
        let stream = Array(publish(body).joined())
        var readCount = 0
        for _ in 0..<2000 {
            var changedStream = stream
            var changed = properties
            changedStream[Int.random(in: 0..<45, using: &random)] = .random(in: 0...255, using: &random)
            #expect((try? commandCount([changedStream])) ?? 0 <= 1)
            changed[Int.random(in: changed.indices, using: &random)] = .random(in: 0...255, using: &random)
            guard let read = try? Properties(ByteSlice(changed)) else { continue }
            #expect(try Properties(read.encoded) == read)
            readCount += 1
        }
        #expect(readCount > 500)
    }
}

import Amqp
import Basics
import Bytes
import QueueEngine
import Testing

private func frame(_ kind: UInt8, channel: UInt8 = 1, _ payload: [UInt8]) -> [UInt8] {
    [kind, 0, channel] + lengthPrefixed(payload) + [0xCE]
}

private func lengthPrefixed(_ bytes: [UInt8]) -> [UInt8] {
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

private func acknowledge(_ tag: UInt8, isMultiple: Bool = false) -> [UInt8] {
    frame(1, [0, 60, 0, 80, 0, 0, 0, 0, 0, 0, 0, tag, isMultiple ? 1 : 0])
}

/// Decodes a stream that arrives in `parts`.
private func commands(_ parts: [[UInt8]]) throws(AmqpError) -> [Command] {
    var frames = FrameReader(maxFrameSize: 8192)
    var assembler = CommandAssembler(maxBodyBytes: 16 << 20)
    var commands = CommandList()
    for part in parts {
        var rest = ByteSlice(part)
        while let frame = try frames.next(from: &rest) {
            guard let method = try assembler.add(frame, to: &commands) else { continue }
            commands.add(method, on: 1, frameBytes: 0)
        }
    }
    return commands.take()
}

/// The number of messages in each command, or 1 for a command that is not a publish.
private func runLengths(_ parts: [[UInt8]]) throws(AmqpError) -> [Int] {
    try commands(parts).map { if case .publish(_, let messages) = $0.operation { messages.count } else { 1 } }
}

private func commandCount(_ parts: [[UInt8]]) throws(AmqpError) -> Int { try runLengths(parts).reduce(0, +) }

private func error(_ parts: [[UInt8]]) -> AmqpError.Code? {
    do {
        _ = try commandCount(parts)
        return nil
    } catch {
        return error.code
    }
}

/// Tests the AMQP 0-9-1 codec: frames and command assembly.
@Suite struct WireTests {
    private let body = [UInt8](repeating: 7, count: 250)

    @Test func `a stream decodes to the same commands wherever it is split`() throws {
        let stream = Array((publish(body) + [frame(8, channel: 0, [])] + publish([])).joined())
        for split in 0...stream.count {
            #expect(try commandCount([Array(stream[..<split]), Array(stream[split...])]) == 2)
        }
        #expect(try commandCount(stream.map { [$0] }) == 2)
    }

    @Test func `consecutive publishes form a run, which another command or channel ends`() throws {
        let one = publish(body)
        #expect(try runLengths(one + one + [acknowledge(1)] + one + publish(body, channel: 2)) == [2, 1, 1, 1])
        let flood = try commands(Array(repeatElement(one, count: 500).joined()))
        #expect(flood.count > 1 && flood.count < 10)
        for command in flood {
            guard case .publish(_, let messages) = command.operation else {
                Issue.record("expected a publish")
                continue
            }
            #expect(command.byteCount == messages.map(\.pendingBytes).reduce(0, +))
        }
    }

    @Test func `acknowledgements of consecutive tags form a run`() throws {
        let frames = [1, 2, 3, 5, 5].map { acknowledge($0) } + [acknowledge(6, isMultiple: true), acknowledge(7)]
        let tags = try commands(frames).map { command -> Acknowledgement.Tags in
            if case .acknowledge(let ack) = command.operation { ack.tags } else { .all }
        }
        #expect(
            tags == [
                .run(first: 1, count: 3), .run(first: 5, count: 1), .run(first: 5, count: 1), .through(6),
                .run(first: 7, count: 1),
            ])
    }

    @Test func `frames from two channels may interleave`() throws {
        #expect(try commandCount(zip(publish(body), publish(body, channel: 2)).flatMap { [$0, $1] }) == 2)
    }

    @Test func `an oversized frame is rejected from its header alone`() {
        #expect(error([[1, 0, 1, 0, 0, 0x20, 0]]) == nil)
        #expect(error([[1, 0, 1, 0, 0, 0x20, 1]]) == .frameError)
        #expect(error([[1, 0, 1, 255, 255, 255, 255]]) == .frameError)
    }

    @Test func `out-of-order frames cause a connection error`() {
        let frames = publish(body)
        #expect(error([frames[2]]) == .unexpectedFrame)
        #expect(error([frames[0], frames[2]]) == .unexpectedFrame)
        #expect(error([frames[0], frames[1], frames[0]]) == .unexpectedFrame)
        #expect(error(publish(body, size: 150)) == .frameError)
    }

    @Test func `a connection's incomplete messages are limited to twice the maximum size`() {
        let headers = (1...3).map { publish([], channel: $0, size: 12 << 20) }
        #expect(error(headers[0] + headers[1]) == nil)
        #expect(error(Array(headers.joined())) == .resourceError)
    }

    @Test func `malformed properties cause a frame error`() {
        let prefix: [UInt8] = [0, 60, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]
        func text(_ properties: [UInt8]) -> String? {
            do {
                _ = try commandCount([publish([])[0], frame(2, prefix + properties)])
                return nil
            } catch {
                return error.text
            }
        }
        #expect(text([0x80, 0, 1]) == "FRAME_ERROR - a field is longer than its frame")
        #expect(text([0, 0, 0]) == "FRAME_ERROR - a content header has trailing bytes after its properties")
        #expect(
            text([0x20, 0] + lengthPrefixed([0, 63]))
                == "FRAME_ERROR - a field table contains a value of unknown type 63")
    }

    @Test(arguments: 0..<8) func `a mutated stream decodes or fails cleanly`(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        let stream = Array(publish(body).joined())
        for _ in 0..<2000 {
            var changed = stream
            changed[Int.random(in: 0..<45, using: &random)] = .random(in: 0...255, using: &random)
            #expect((try? commandCount([changed])) ?? 0 <= 1)
        }
    }
}

// The fuzzers of AMQP's frames, methods and properties.

import AmqpEncoding
import AmqpWire
import Bytes
import QueueEngine
import Records

/// A stream has the same commands, and the same end, wherever it is cut.
func fuzzFrames(cutAt cut: Int, _ bytes: [UInt8]) {
    let whole = ByteSlice(bytes)
    let first = whole.prefix(cut)
    precondition(commands(in: [whole]) == commands(in: [first, whole.dropFirst(first.count)]), "a cut changes nothing")
}

private func commands(in parts: [ByteSlice]) -> (byteCount: Int, error: AmqpError.Code?) {
    var frames = FrameReader(maxFrameSize: 8192)
    var assembler = CommandAssembler(maxBodyBytes: 16 << 20)
    var commands = CommandList()
    var code: AmqpError.Code?
    do throws(AmqpError) {
        for var rest in parts {
            while let frame = try frames.next(from: &rest) {
                guard let method = try assembler.add(frame, to: &commands) else { continue }
                commands.add(method, on: 1, frameBytes: 0)
            }
        }
    } catch {
        code = error.code
    }
    return (commands.take().reduce(0) { $0 + $1.byteCount }, code)
}

func fuzzProperties(_ bytes: [UInt8]) {
    // The prefix is an empty exchange name and one empty routing key.
    let header = RecordHeader(key: "amqp", value: ByteSlice([0, 1, 0] + bytes))
    let envelope = AmqpEnvelope(headers: [header])
    let cleaned = header.withoutAmqpUserId ?? header
    guard let properties = try? Properties(ByteSlice(bytes)) else { return }
    precondition(envelope != nil || bytes.count > 128 << 10, "the tools decode all properties that the broker accepts")
    var anonymous = properties
    anonymous[.userId] = nil
    precondition(cleaned.value == ByteSlice([0, 1, 0] + anonymous.encoded.array), "exactly the user ID is removed")
    // A change has them encoded anew.
    var changed = properties
    changed.headers = properties.headers
    precondition((try? Properties(changed.encoded)) == properties, "properties are written as they were read")
}

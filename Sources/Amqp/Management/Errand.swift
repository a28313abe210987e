// A client without a connection, with one channel: the management API declares, publishes and gets by it. So each check and each right is
// that of a channel.
//
// Owner: the loop of the queues.

import Bytes
import Environment

final class Errand {
    /// A method that the broker has sent.
    struct Reply {
        let id: MethodId
        var fields: FieldReader
        var properties = ByteSlice.empty
        var body: [UInt8] = []
    }

    static let commitId = MethodId(90, 20)
    private static let frameMax = 128 << 10

    /// Gives an error of the channel the words that a person needs.
    var explain: (AmqpError) -> AmqpError = { $0 }
    private let host: AmqpHost
    private let fail: (any Error) -> Void
    private var client: AmqpClient?
    private var frames = FrameReader(frameMax: .max)
    private var replies: [Reply] = []
    private var awaiting: (id: MethodId, then: ([Reply]) throws -> Void)?

    /// After `fail` the errand does nothing more. Its owner must call `end`.
    init(_ terms: ClientTerms, _ host: AmqpHost, fail: @escaping (any Error) -> Void) {
        var terms = terms
        (terms.frameMax, terms.channelsMax, self.host, self.fail) = (Errand.frameMax, 1, host, fail)
        let made = AmqpClient(id: 1 << 63 | UInt64(host.nextSerial()), terms, host) { [weak self] output in
            // The host hands out at the end of a step.
            host.loop.runNext { self?.take(output) }
        }
        client = made
        host.add(made)
        made.receive([Errand.command(.openChannel)])
    }

    static func command(_ kind: ClientMethod.Kind, _ content: Command.Content? = nil) -> Command {
        // Only the responses and errors of these are looked for.
        let id: MethodId =
            switch kind {
            case .qos: MethodId(60, 10)
            case .closeChannel: MethodId(20, 40)
            case .commit: commitId
            default: MethodId(0, 0)
            }
        return Command(channel: 1, method: ClientMethod(id, kind), content: content, byteCount: 0)
    }

    /// `then` gets what the broker has sent, when all commands are done.
    func run(_ commands: [Command], then: @escaping ([Reply]) throws -> Void) {
        awaiting = (MethodId(60, 11), then)
        client?.receive(commands + [Errand.command(.qos(size: 0, count: 0, isGlobal: false))])
    }

    /// `then` runs when others see what the errand has done, and what it has held is back.
    func close(then: @escaping () -> Void) {
        awaiting = (MethodId(20, 41), { _ in then() })
        client?.receive([Errand.command(.closeChannel)])
    }

    func end() {
        awaiting = nil
        client.take()?.end()
    }

    private func take(_ output: ClientOutput) {
        guard let client, !host.isClosed else { return }
        do {
            if case .failed(let error) = output.end { throw error }
            for case .bytes(var bytes) in output.pieces { while let frame = try frames.next(from: &bytes) { try read(frame) } }
            client.countSent(output.pieces.reduce(0) { $0 + $1.count })
            guard let (id, then) = awaiting, let end = replies.firstIndex(where: { $0.id == id }) else { return }
            awaiting = nil
            try then(Array(exchange(&replies, with: [])[..<end].filter { $0.id != MethodId(20, 11) }))
        } catch {
            fail(error)
        }
    }

    private func read(_ frame: Frame) throws {
        switch frame.kind {
        case .heartbeat: break
        case .contentHeader: replies[replies.count - 1].properties = frame.payload.dropFirst(12)
        case .body: replies[replies.count - 1].body += frame.payload.array
        case .method:
            var fields = FieldReader(frame.payload)
            let id = MethodId(try fields.integer(), try fields.integer())
            guard id == MethodId(20, 40) else { return replies.append(Reply(id: id, fields: fields)) }
            let (code, text) = (AmqpError.Code(rawValue: try fields.integer()), try fields.name().description)
            let method = MethodId(try fields.integer(), try fields.integer())
            throw explain(AmqpError(code ?? .preconditionFailed, String(text.drop { $0 != "-" }.dropFirst(2))).at(method))
        }
    }
}

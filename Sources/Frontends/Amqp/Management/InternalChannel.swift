// An in-process AMQP connection with one channel. The management API declares, publishes and gets through it, so the
// usual validation and permission checks apply.
//
// Owner: the queue loop.

import Bytes
import Environment

final class InternalChannel {
    /// A method that the broker has sent.
    struct Reply {
        let id: MethodId
        var fields: FieldReader
        var properties = ByteSlice.empty
        var body: [UInt8] = []
    }

    private static let maxFrame = 128 << 10

    /// Rewords a channel error for the API user.
    var mapError: (AmqpError) -> AmqpError = { $0 }
    private let engine: AmqpEngine
    private let fail: (any Error) -> Void
    private var client: AmqpConnectionState?
    private var frames = FrameReader(maxFrame: .max)
    private var replies: [Reply] = []
    private var awaiting: (id: MethodId, then: ([Reply]) throws -> Void)?

    /// After calling `fail` the channel does nothing more. Its owner must call `end`.
    init(_ parameters: ConnectionParameters, engine: AmqpEngine, fail: @escaping (any Error) -> Void) {
        var parameters = parameters
        parameters.maxFrame = InternalChannel.maxFrame
        parameters.maxChannels = 1
        self.engine = engine
        self.fail = fail
        let created = AmqpConnectionState(
            id: 1 << 63 | UInt64(engine.nextSerial()), parameters: parameters, engine: engine
        ) { [weak self] output in
            // Defer, because the engine emits output while it is finishing a step.
            engine.loop.runNext { self?.handleOutput(output) }
        }
        client = created
        engine.add(created)
        created.receive([InternalChannel.command(.openChannel)])
    }

    static func command(_ kind: ClientMethod.Kind, content: Command.Content? = nil) -> Command {
        // Only these methods need real IDs, to match their responses and errors.
        let id: MethodId =
            switch kind {
            case .qos: .basicQos
            case .closeChannel: .channelClose
            case .commit: .txCommit
            default: .unspecified
            }
        return Command(channel: 1, method: ClientMethod(id, kind: kind), content: content, byteCount: 0)
    }

    /// Runs the commands and reports the broker's replies. A trailing basic.qos marks their end.
    func run(_ commands: [Command], completion: @escaping ([Reply]) throws -> Void) {
        awaiting = (.basicQosOk, completion)
        client?.receive(commands + [InternalChannel.command(.qos(size: 0, count: 0, isGlobal: false))])
    }

    /// Calls back once the channel's effects are visible and its unacked messages are requeued.
    func close(completion: @escaping () -> Void) {
        awaiting = (.channelCloseOk, { _ in completion() })
        client?.receive([InternalChannel.command(.closeChannel)])
    }

    func end() {
        awaiting = nil
        client.take()?.end()
    }

    private func handleOutput(_ output: ClientOutput) {
        guard let client, !engine.isClosed else { return }
        do {
            if case .failed(let error) = output.end { throw error }
            for case .bytes(var bytes) in output.chunks {
                while let frame = try frames.next(from: &bytes) { try read(frame) }
            }
            client.countSent(output.chunks.reduce(0) { $0 + $1.count })
            guard let (id, completion) = awaiting, let end = replies.firstIndex(where: { $0.id == id }) else { return }
            awaiting = nil
            try completion(Array(exchange(&replies, with: [])[..<end].filter { $0.id != .channelOpenOk }))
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
            let id = MethodId(classId: try fields.integer(), methodId: try fields.integer())
            guard id == .channelClose else { return replies.append(Reply(id: id, fields: fields)) }
            let code = AmqpError.Code(rawValue: try fields.integer())
            let text = try fields.name().description
            let method = MethodId(classId: try fields.integer(), methodId: try fields.integer())
            throw mapError(
                AmqpError(code ?? .preconditionFailed, explanation: String(text.drop { $0 != "-" }.dropFirst(2))).at(
                    method))
        }
    }
}

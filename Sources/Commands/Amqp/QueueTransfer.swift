// Takes messages out of a queue by the management API: `martlet queue move`, and `get` where no share group can do it.

import AdminClient
import Basics
import Bytes
import Client
import CommandKit
import RecordCommands

enum QueueTransfer {
    static let move = CommandSpec(
        name: "move", summary: "Move messages to another queue.", arguments: "SOURCE DESTINATION",
        details: """
            Moves the messages that are ready when it begins, in their order and with their properties. Each leaves the source only when
            the destination has stored it; after a failure some may be in both.
            """,
        options: [
            OptionSpec("-n", "--max-messages", "--count", value: "N", "Move at most N messages. Default: all."),
            CommandSpec.hostOption,
        ],
        examples: [("martlet queue move failed jobs -n 100", "try a hundred dead letters again")], run: runMove)

    @Sendable private static func runMove(_ arguments: Arguments) throws {
        try arguments.requireAtMost(2)
        let path = ["queues", arguments.virtualHost, try arguments.required(0, "SOURCE")]
        let destination = try arguments.required(1, "DESTINATION")
        let (most, session) = (try arguments.int("-n", in: 1...Int.max) ?? .max, try Session(arguments, usualTimeout: .seconds(30)))
        // Messages that come back, as dead letters do, must not keep the command running.
        let wanted = min(most, max(1, try session.fetch(path)["messages_ready"]?.integer.map { Int($0) } ?? most))
        var movedCount = 0
        defer {
            if movedCount > 0 { session.printDiagnostic("moved \(counted(movedCount, "message")) to \(destination.printable)") }
        }
        while movedCount < wanted {
            let result = try session.send(
                .post, path + ["move"], [("destination", .string(destination)), ("count", .int(wanted - movedCount))])
            movedCount += Int(result["moved"]?.integer ?? 0)
            guard result["moved"]?.integer ?? 0 > 0, result["remaining"]?.integer ?? 0 > 0 else { break }
        }
        if movedCount == 0 { session.printDiagnostic("queue \(path[2].printable) has no message ready") }
    }

    /// Prints at most `count` messages of `queue`.
    static func get(_ count: Int, of queue: FoundQueue, _ arguments: Arguments, _ session: Session) throws {
        let (format, isJson, keeps) = (try arguments.recordFormat(), try arguments.wantsJson(), arguments.has("--requeue"))
        // A format that cannot be filled fails before a message is taken.
        _ = try format.parts.map { try bytes(of: $0, .null, queue, format) }
        let output = Output()
        var (takenCount, hasMore) = (0, true)
        while takenCount < count, hasMore {
            // A message is done before it is printed, so that only one is lost if that fails.
            let fields: [(String, Json)] = [
                ("count", .int(keeps ? count : 1)), ("ackmode", .string(keeps ? "ack_requeue_true" : "ack_requeue_false")),
            ]
            let messages = try session.send(.post, queue.path + ["get"], fields).items
            for message in messages {
                guard !isJson else {
                    let text = line(message)
                    try output.write((format.isForTerminal ? text.printable : text) + "\n")
                    continue
                }
                for part in format.parts { try output.write(bytes: bytes(of: part, message, queue, format)) }
            }
            try output.flush()
            takenCount += messages.count
            hasMore = messages.last?["message_count"]?.integer ?? 0 > 0
            // Another request would get the same messages.
            guard keeps else { continue }
            if hasMore, takenCount < count { session.printDiagnostic("--requeue shows at most 1000 messages or 4 MiB") }
            break
        }
        if takenCount == 0 { session.printDiagnostic("queue \(queue.name.printable) has no message ready") }
    }

    /// The fields for key and value are those of a record, so that `publish --input json` reads them.
    private static func line(_ message: JsonValue) -> String {
        let value = message.text(of: "payload_encoding") == "base64" ? "value_base64" : "value"
        let names = [("key", "routing_key"), (value, "payload")] + ["exchange", "redelivered", "properties"].map { ($0, $0) }
        return Json.object(names.map { ($0.0, Json(message[$0.1] ?? .null)) }).text
    }

    private static func bytes(of part: RecordFormat.Part, _ message: JsonValue, _ queue: FoundQueue, _ format: RecordFormat) throws
        -> [UInt8]
    {
        func shown(_ bytes: [UInt8], _ encoding: RecordFormat.Encoding = .plain) -> [UInt8] {
            switch encoding {
            case .plain: format.isForTerminal ? Array(String(decoding: bytes, as: UTF8.self).printable.utf8) : bytes
            case .hex: bytes.flatMap { (($0 < 16 ? "0" : "") + String($0, radix: 16)).utf8 }
            case .base64: Array(Base64.encode(bytes).utf8)
            }
        }
        switch part {
        case .literal(let text): return text.array
        case .topic(let encoding): return shown(Array(queue.name.utf8), encoding)
        case .key(let encoding): return shown(Array(message.text(of: "routing_key").utf8), encoding)
        case .value(let encoding):
            let payload = Array(message.text(of: "payload").utf8)
            return shown(message.text(of: "payload_encoding") == "base64" ? Base64.decode(payload) ?? [] : payload, encoding)
        case .headers:
            let pairs = (message["properties"]?["headers"]?.namedValues ?? []).map { "\($0.name)=\(Json($0.value).cell)" }
            return shown(Array(pairs.joined(separator: ",").utf8))
        case .keyCount: return Array("\(message.text(of: "routing_key").utf8.count)".utf8)
        case .valueCount: return Array(message.text(of: "payload_bytes").utf8)
        case .time, .partition, .offset, .timestamp, .timestampType, .date:
            throw UsageError(description: "-f: with --requeue, and for a temporary queue, there are only %t, %k, %s, %h, %K and %S")
        }
    }
}

// Loads and decodes the frames and sessions recorded from an Apache Kafka cluster.

import Bytes
import Foundation
import RunningProgram
import RecordedData
import KafkaProtocol

struct TestFailure: Error, CustomStringConvertible {
    var description: String

    init(_ description: String) { self.description = description }
}

enum Golden {
    static let package = packageRoot

    static func text(_ name: String) throws -> String { try Recorded.text(name) }

    static func bytes(_ name: String) throws -> [UInt8] { try Recorded.bytes(name) }

    /// An entry in the index of recorded frames.
    struct Frame {
        var file: String
        var key: Int16
        var version: Int16
        var isRequest: Bool
        var peer: String
        /// Whether Kafka responded: `yes`, `no`, or `no (acks=0)`.
        var answered: String
    }

    static func frames() throws -> [Frame] {
        try text("INDEX.tsv").split(separator: "\n").dropFirst().map { line in
            let columns = line.split(separator: "\t", omittingEmptySubsequences: false).map(String.init)
            guard columns.count >= 11, let key = Int16(columns[1]), let version = Int16(columns[3]) else {
                throw TestFailure("a line of the index is not as expected: \(line)")
            }
            return Frame(
                file: columns[0], key: key, version: version, isRequest: columns[4] == "req", peer: columns[7],
                answered: columns[10])
        }
    }

    /// One request or response frame of a recorded session.
    struct SessionFrame: Decodable {
        var session: Int
        var peer: String
        var exchange: Int
        var direction: String
        var apiKey: Int16
        var name: String
        var version: Int16
        var correlationId: Int32
        var frame: Data

        /// Wraps a standalone frame, which gets session number 0.
        init(_ recorded: Frame) throws {
            session = 0
            peer = recorded.peer
            exchange = 0
            direction = recorded.isRequest ? "req" : "res"
            apiKey = recorded.key
            name = recorded.file
            version = recorded.version
            frame = Data(try bytes("wire/\(recorded.file)"))
            let at = recorded.isRequest ? 4 : 0
            correlationId = ByteSlice([UInt8](frame)).load(Int32.self, at: at)
        }
    }

    static func sessionFrames() throws -> [SessionFrame] {
        let decoder = JSONDecoder()
        return try text("sessions.ndjson").split(separator: "\n").map { line in
            try decoder.decode(SessionFrame.self, from: Data(line.utf8))
        }
    }
}

/// Decodes a response frame into its correlation ID and fields.
func readResponse(_ frame: ByteSlice, _ key: ApiKey, _ version: Int16) throws -> (id: Int32, fields: FieldDump) {
    var reader = ByteReader(frame)
    let header = try ResponseHeader(from: &reader, version: key.responseHeaderVersion(version))
    let fields = try dump(key.responseType, &reader, version)
    guard reader.remaining == 0 else { throw TestFailure("\(reader.remaining) bytes follow a response of \(key)") }
    return (header.correlationId, fields)
}

func readHeader(_ frame: ByteSlice) throws -> RequestHeader {
    var reader = ByteReader(frame)
    return try RequestHeader(from: &reader)
}

func readRequest<Request: RequestMessage>(_: Request.Type, _ frame: ByteSlice) throws -> Request {
    var reader = ByteReader(frame)
    let header = try RequestHeader(from: &reader)
    return try Request(checking: &reader, version: header.requestApiVersion)
}

/// Decodes the fields of a request frame.
func readRequest(_ frame: ByteSlice, _ key: ApiKey, _ version: Int16) throws -> FieldDump {
    var reader = ByteReader(frame)
    _ = try RequestHeader(from: &reader)
    return try dump(key.requestType, &reader, version)
}

private func dump<Body: Message>(
    _ type: Body.Type, _ reader: inout ByteReader, _ version: Int16
) throws -> FieldDump {
    try Body(checking: &reader, version: version).dump(version: version)
}

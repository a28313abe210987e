// Recorded traffic between Kafka Streams applications and Apache Kafka, and the records that its coordinator wrote.

import Basics
import Bytes
import Foundation
import Groups
import KafkaProtocol
import RecordedData

enum RecordedStreams {
    struct Exchange: Decodable {
        var scenario: String
        /// The API key, version and sequence number, such as `88v1-06`.
        var name: String
        /// Milliseconds since the start of the scenario.
        var ms: Int64
        var request: Data
        var response: Data

        var header: RequestHeader {
            get throws {
                var reader = ByteReader(ByteSlice(Array(request)))
                return try RequestHeader(from: &reader)
            }
        }

        /// All recorded versions are flexible.
        func decoded<Request: RequestMessage>(_ type: Request.Type) throws -> (
            request: Request, response: Request.Response
        ) {
            var requestReader = ByteReader(ByteSlice(Array(request)))
            var responseReader = ByteReader(ByteSlice(Array(response)))
            let version = try RequestHeader(checking: &requestReader, version: 2).requestApiVersion
            _ = try ResponseHeader(checking: &responseReader, version: 1)
            return (
                try Request(checking: &requestReader, version: version),
                try Request.Response(checking: &responseReader, version: version)
            )
        }
    }

    struct Line: Decodable {
        var key: Data?
        var value: Data?

        var record: GroupRecord {
            get throws {
                try GroupRecord(key: ByteSlice(Array(key ?? Data())), value: value.map { ByteSlice(Array($0)) })
            }
        }
    }

    /// Kafka's responses after a restart on the same data directory.
    struct Description: Decodable {
        struct Topic: Decodable {
            var id: String
            var partitions: Int32
        }

        struct Group: Decodable {
            var groupId: String
            var groupState: String
            var groupType: String
        }

        var topics: [String: Topic]
        var groups: [Group]
    }

    static var exchanges: [Exchange] { get throws { try lines("streams-conversations.ndjson") } }

    /// All records of `__consumer_offsets`.
    static var log: [Line] { get throws { try lines("streams-records.ndjson") } }

    static var description: Description {
        get throws {
            try JSONDecoder().decode(Description.self, from: Data(try Recorded.bytes("expected-admin-streams.json")))
        }
    }

    private static func lines<Value: Decodable>(_ name: String) throws -> [Value] {
        try Recorded.bytes(name).split(separator: 10).map { try JSONDecoder().decode(Value.self, from: Data($0)) }
    }
}

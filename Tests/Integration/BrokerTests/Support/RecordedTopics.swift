// The topics of the recorded Kafka cluster, which must be recreated before requests that use them are replayed.

import Basics
import Bytes
import KafkaProtocol

/// Topic names, IDs and partition counts, collected from the recorded Metadata responses.
struct RecordedTopics {
    var names: [Uuid: String] = [
        // This topic was used to record log divergence. No recorded response maps its ID to its name.
        Uuid(high: 0xa06f_4551_a5ea_49a8, low: 0x983e_02c4_5a62_6f77): "cdiv"
    ]
    var partitions = ["cdiv": 1]
    /// Topic configs that had been set before the sessions were recorded.
    static let settings = [
        "ck-p": ["cleanup.policy": "delete,compact"], "csmall": ["max.message.bytes": "600"],
        "cts": ["message.timestamp.after.max.ms": "3600000"], "ccomp": ["cleanup.policy": "compact"],
        "clat": ["message.timestamp.type": "LogAppendTime"],
    ]
    /// The number of topics to create before replaying a request for all topics.
    static let sampleSize = 5

    init(_ sessionFrames: [Golden.SessionFrame]) throws {
        for recorded in sessionFrames where recorded.direction == "res" && recorded.apiKey == ApiKey.metadata.rawValue {
            try addTopics(ByteSlice([UInt8](recorded.frame)), recorded.version)
        }
        for frame in try Golden.frames() where !frame.isRequest && frame.key == ApiKey.metadata.rawValue {
            try addTopics(ByteSlice(try Golden.bytes("wire/\(frame.file)")), frame.version)
        }
    }

    private mutating func addTopics(_ frame: ByteSlice, _ version: Int16) throws {
        var reader = ByteReader(frame)
        _ = try ResponseHeader(from: &reader, version: ApiKey.metadata.responseHeaderVersion(version))
        for topic in try MetadataResponse(checking: &reader, version: version).topics {
            guard topic.errorCode == .none, let name = topic.name else { continue }
            if topic.topicId != .zero { names[topic.topicId] = name }
            partitions[name] = max(partitions[name] ?? 1, topic.partitions.count)
        }
    }
}

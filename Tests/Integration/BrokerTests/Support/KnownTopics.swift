// The topics of the recorded cluster. A request that names one needs it to exist.

import Basics
import Bytes
import KafkaProtocol

/// The topics of the recorded cluster: names, ids, and numbers of partitions.
struct KnownTopics {
    var names: [Uuid: String] = [
        // No recorded response names its id, since the log of its reader had diverged.
        Uuid(high: 0xa06f_4551_a5ea_49a8, low: 0x983e_02c4_5a62_6f77): "cdiv"
    ]
    var partitions = ["cdiv": 1]
    /// Configurations that tools had set before the conversations.
    static let settings = [
        "ck-p": ["cleanup.policy": "delete,compact"], "csmall": ["max.message.bytes": "600"],
        "cts": ["message.timestamp.after.max.ms": "3600000"], "ccomp": ["cleanup.policy": "compact"],
        "clat": ["message.timestamp.type": "LogAppendTime"],
    ]
    /// Topics that a request for all topics must find.
    static let maxSome = 5

    init(_ turns: [Golden.Turn]) throws {
        for turn in turns where turn.direction == "res" && turn.apiKey == ApiKey.metadata.rawValue {
            try learn(ByteSlice([UInt8](turn.frame)), turn.version)
        }
        for frame in try Golden.frames() where !frame.isRequest && frame.key == ApiKey.metadata.rawValue {
            try learn(ByteSlice(try Golden.bytes("wire/\(frame.file)")), frame.version)
        }
    }

    private mutating func learn(_ frame: ByteSlice, _ version: Int16) throws {
        var reader = ByteReader(frame)
        _ = try ResponseHeader(from: &reader, version: ApiKey.metadata.responseHeaderVersion(version))
        for topic in try MetadataResponse(checking: &reader, version: version).topics {
            guard topic.errorCode == .none, let name = topic.name else { continue }
            if topic.topicId != .zero { names[topic.topicId] = name }
            partitions[name] = max(partitions[name] ?? 1, topic.partitions.count)
        }
    }
}

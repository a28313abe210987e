// Encodes a Fetch response whose partitions have only offsets and records (`PartitionRead.isPlain`) directly from the
// results. Building a `FetchResponse` for an idle partition would cost more than reading it.

import Basics
import Bytes
import DataPath
import KafkaProtocol

struct PlainFetchResponse {
    /// The most that the fields of a partition, a topic or the response take, without records and topic names.
    private static let maxFieldBytes = 48

    let sessionId: Int32
    let partitions: [RequestedPartition]
    let results: [PartitionRead]
    /// The indexes of the partitions to send.
    let included: [Int]

    func frame(version: Int16, correlationId: Int32) -> [Outgoing] {
        let isFlexible = version >= FetchResponse.flexibleFrom
        let topics = topicRanges()
        let nameBytes = topics.reduce(0) { $0 + partitions[included[$1.lowerBound]].key.topicName.utf8.count }
        var writer = ByteWriter(
            capacity: (1 + topics.count + included.count) * PlainFetchResponse.maxFieldBytes + nameBytes)
        // The frame size, which is set at the end.
        writer.writeInteger(Int32(0))
        writer.writeInteger(correlationId)
        if isFlexible { writer.writeInteger(UInt8(0)) }
        // The throttle time.
        writer.writeInteger(Int32(0))
        if version >= 7 {
            writer.writeInteger(ErrorCode.none.rawValue)
            writer.writeInteger(sessionId)
        }
        writer.writeCount(topics.count, isFlexible: isFlexible)
        for topic in topics {
            let key = partitions[included[topic.lowerBound]].key
            if version >= 13 { writer.writeUuid(key.topicId) } else { writer.writeString(key.topicName, isFlexible) }
            writer.writeCount(topic.count, isFlexible: isFlexible)
            for position in topic { writePartition(included[position], to: &writer, version: version) }
            if isFlexible { writer.writeInteger(UInt8(0)) }
        }
        if isFlexible { writer.writeInteger(UInt8(0)) }
        let size = writer.count - 4
        let chunks = writer.finish()
        guard case .bytes(let head) = chunks[0] else { preconditionFailure("a frame must start with its header") }
        head.patch(Int32(clamping: size), at: 0)
        return chunks
    }

    /// The ranges of `included` that belong to one topic each.
    private func topicRanges() -> [Range<Int>] {
        var ranges: [Range<Int>] = []
        var start = 0
        for end in included.indices.lazy.map({ $0 + 1 }) {
            guard end == included.count || !isSameTopic(included[start], included[end]) else { continue }
            ranges.append(start..<end)
            start = end
        }
        return ranges
    }

    private func isSameTopic(_ first: Int, _ second: Int) -> Bool {
        partitions[first].key.topicId == partitions[second].key.topicId
            && partitions[first].key.topicName == partitions[second].key.topicName
    }

    private func writePartition(_ index: Int, to writer: inout ByteWriter, version: Int16) {
        let isFlexible = version >= FetchResponse.flexibleFrom
        writer.writeInteger(partitions[index].key.partition)
        writer.writeInteger(ErrorCode.none.rawValue)
        writer.writeInteger(results[index].highWatermark.rawValue)
        writer.writeInteger(results[index].lastStable.rawValue)
        if version >= 5 { writer.writeInteger(results[index].logStart.rawValue) }
        writer.writeCount(results[index].aborted == nil ? -1 : 0, isFlexible: isFlexible)
        // No preferred read replica.
        if version >= 11 { writer.writeInteger(Int32(-1)) }
        writer.writeCount(results[index].byteCount, isFlexible: isFlexible)
        if let region = results[index].region { writer.splice(region) }
        if isFlexible { writer.writeInteger(UInt8(0)) }
    }
}

extension ByteWriter {
    /// Writes the length of an array or of bytes. -1 means null.
    mutating func writeCount(_ count: Int, isFlexible: Bool) {
        if isFlexible { writeUnsignedVarint(UInt32(clamping: count + 1)) } else { writeInteger(Int32(clamping: count)) }
    }
}

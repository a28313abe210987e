// Produce for one partition without a transaction: what most programs send. Both types have the same bytes on the wire as
// `ProduceRequest` and `ProduceResponse`, and no lists in memory, which cost more than all the rest of a small request.

package import Basics
package import Bytes

/// A Produce request with the data of one partition.
package struct SingleProduceRequest {
    package private(set) var acks: Int16 = 0
    package private(set) var timeoutMs: Int32 = 0
    /// The name in UTF-8; nil if the client names the topic by its id.
    package var topicName: ByteSlice? { name.map { frame[$0] } }
    package private(set) var topicId = Uuid.zero
    package private(set) var partition: Int32 = 0
    package var records: ByteSlice { frame[batch] }
    private let frame: ByteSlice
    private var name: Range<Int>?
    private var batch = 0..<0

    /// Reads a request of `version`. Returns nil for one with several partitions, a transaction, null records, unknown fields or a mistake:
    /// `ProduceRequest` reads it, or says what is wrong.
    package init?(_ reader: ByteReader, version: Int16) {
        frame = reader.bytes
        var fields = ShortFormReader(reader, isFlexible: version >= ProduceRequest.flexibleFrom)
        fields.require(ProduceRequest.versions.contains(version))
        fields.require(fields.textLength() == -1)
        (acks, timeoutMs) = (fields.integer(), fields.integer())
        fields.require(fields.length() == 1)
        if version < SingleProduceResponse.firstVersionWithIds {
            name = fields.skip(fields.textLength())
        } else {
            topicId = fields.uuid()
        }
        fields.require(fields.length() == 1)
        partition = fields.integer()
        batch = fields.skip(fields.length())
        for _ in 0..<3 { fields.require(fields.tagCount() == 0) }
        guard fields.fits else { return nil }
    }
}

/// The response to a request whose data was appended, all of it to one partition.
package struct SingleProduceResponse: ResponseMessage {
    fileprivate static let firstVersionWithIds: Int16 = 13

    package static var apiKey: ApiKey { .produce }
    package static var messageName: String { ProduceResponse.messageName }
    package static var kind: MessageKind { .response }
    package static var versions: ClosedRange<Int16> { ProduceResponse.versions }
    package static var flexibleFrom: Int16 { ProduceResponse.flexibleFrom }

    package var topicName = ""
    package var topicId = Uuid.zero
    package var partition: Int32 = 0
    package var baseOffset: Int64 = 0
    package var logAppendTimeMs: Int64 = -1
    package var logStartOffset: Int64 = -1
    package var throttleTimeMs: Int32 = 0

    package init() {}

    package init(topicName: String, topicId: Uuid, partition: Int32, baseOffset: Int64) {
        self.topicName = topicName
        self.topicId = topicId
        self.partition = partition
        self.baseOffset = baseOffset
    }

    package func write(to writer: inout ByteWriter, version: Int16) {
        let isFlexible = version >= SingleProduceResponse.flexibleFrom
        func writeCount(_ count: Int32) {
            if isFlexible { writer.writeInteger(UInt8(truncatingIfNeeded: count + 1)) } else { writer.writeInteger(count) }
        }
        func endStruct() { if isFlexible { writer.writeInteger(UInt8(0)) } }
        writeCount(1)
        if version < SingleProduceResponse.firstVersionWithIds {
            writer.writeString(topicName, isFlexible)
        } else {
            writer.writeUuid(topicId)
        }
        writeCount(1)
        writer.writeInteger(partition)
        writer.writeInteger(ErrorCode.none.rawValue)
        writer.writeInteger(baseOffset)
        writer.writeInteger(logAppendTimeMs)
        if version >= 5 { writer.writeInteger(logStartOffset) }
        if version >= 8 {
            writeCount(0)
            writer.writeNullableString(nil, isFlexible)
        }
        endStruct()
        endStruct()
        writer.writeInteger(throttleTimeMs)
        endStruct()
    }

    package func encodedSize(version: Int16) -> Int {
        let isFlexible = version >= SingleProduceResponse.flexibleFrom
        let count = isFlexible ? 1 : 4
        var size = 2 * count + (version < SingleProduceResponse.firstVersionWithIds ? WireSize.string(topicName, isFlexible) : 16)
        // The result of the partition, and the throttle time.
        size += 22 + 4
        if version >= 5 { size += 8 }
        if version >= 8 { size += count + (isFlexible ? 1 : 2) }
        return isFlexible ? size + 3 : size
    }

    // MARK: As the general message

    package init(from reader: inout ByteReader, version: Int16) throws(DecodeError) {
        let general = try ProduceResponse(from: &reader, version: version)
        guard let topic = general.responses.first, let result = topic.partitionResponses.first else {
            throw reader.failure(.invalidValue("no partition"), "Responses")
        }
        (topicName, topicId, partition) = (topic.name, topic.topicId, result.index)
        (baseOffset, logAppendTimeMs, logStartOffset) = (result.baseOffset, result.logAppendTimeMs, result.logStartOffset)
        throttleTimeMs = general.throttleTimeMs
    }

    package var general: ProduceResponse {
        ProduceResponse {
            $0.throttleTimeMs = throttleTimeMs
            $0.responses = [
                ProduceResponse.TopicProduceResponse {
                    $0.name = topicName
                    $0.topicId = topicId
                    $0.partitionResponses = [
                        ProduceResponse.PartitionProduceResponse {
                            $0.index = partition
                            $0.baseOffset = baseOffset
                            $0.logAppendTimeMs = logAppendTimeMs
                            $0.logStartOffset = logStartOffset
                        }
                    ]
                }
            ]
        }
    }

    package func dump(version: Int16) -> FieldDump { general.dump(version: version) }
}

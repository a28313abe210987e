// Fast-path coding for a non-transactional, single-partition Produce, which most applications send. The wire format is
// that of `ProduceRequest` and `ProduceResponse`, but no arrays are allocated; they would dominate the cost of a small
// request.

package import Basics
package import Bytes

/// A Produce request for a single partition.
package struct SingleProduceRequest {
    package private(set) var acks: Int16 = 0
    package private(set) var timeoutMs: Int32 = 0
    /// The UTF-8 topic name, or nil if the request uses a topic ID.
    package private(set) var topicName: ByteSlice?
    package private(set) var topicId = Uuid.zero
    package private(set) var partition: Int32 = 0
    package let records: ByteSlice

    /// Decodes a request of `version`. Returns nil if it is malformed or has several partitions, a transactional ID,
    /// null records or unknown fields; the caller then falls back to `ProduceRequest`.
    package init?(_ reader: ByteReader, version: Int16) {
        var fields = FastPathReader(reader, isFlexible: version >= ProduceRequest.flexibleFrom)
        fields.require(ProduceRequest.versions.contains(version))
        fields.require(fields.stringLength() == -1)
        acks = fields.integer()
        timeoutMs = fields.integer()
        fields.require(fields.length() == 1)
        if version < SingleProduceResponse.firstVersionWithTopicIds {
            topicName = reader.bytes[fields.skip(fields.stringLength())]
        } else {
            topicId = fields.uuid()
        }
        fields.require(fields.length() == 1)
        partition = fields.integer()
        records = reader.bytes[fields.skip(fields.length())]
        for _ in 0..<3 { fields.require(fields.tagCount() == 0) }
        guard fields.isValid else { return nil }
    }
}

/// A successful, unthrottled, single-partition Produce response.
package struct SingleProduceResponse {
    fileprivate static let firstVersionWithTopicIds: Int16 = 13

    package var topicName = ""
    package var topicId = Uuid.zero
    package var partition: Int32 = 0
    package var baseOffset: Int64 = 0
    package var logAppendTimeMs: Int64 = -1
    package var logStartOffset: Int64 = -1

    package init() {}

    /// Encodes the response frame. `spare` is a buffer that `ByteWriter` may reuse.
    ///
    /// The size includes 30 bytes that every version has: the correlation ID, partition index, error code, base offset,
    /// append time and throttle time. Its last term covers the length prefixes and empty tag sections.
    package func frame(version: Int16, correlationId: Int32, spare: inout Memory) -> [Outgoing] {
        let isFlexible = version >= ProduceResponse.flexibleFrom
        let usesIds = version >= SingleProduceResponse.firstVersionWithTopicIds
        let topicBytes = usesIds ? 16 : WireSize.string(topicName, isFlexible)
        let size = 30 + topicBytes + (version >= 5 ? 8 : 0) + (isFlexible ? 8 : version >= 8 ? 14 : 8)
        var writer = ByteWriter(capacity: 4 + size, reusing: &spare)
        writer.writeInteger(Int32(clamping: size))
        writer.writeInteger(correlationId)
        if isFlexible { writer.writeInteger(UInt8(0)) }
        writer.writeLength(1, flexible: isFlexible)
        if usesIds { writer.writeUuid(topicId) } else { writer.writeString(topicName, isFlexible) }
        writer.writeLength(1, flexible: isFlexible)
        writer.writeInteger(partition)
        writer.writeInteger(ErrorCode.none.rawValue)
        writer.writeInteger(baseOffset)
        writer.writeInteger(logAppendTimeMs)
        if version >= 5 { writer.writeInteger(logStartOffset) }
        if version >= 8 {
            // No record errors and no error message.
            writer.writeLength(0, flexible: isFlexible)
            writer.writeNullableString(nil, isFlexible)
        }
        // Empty tagged fields for the partition and topic, the throttle time, then empty tagged fields for the
        // response.
        if isFlexible { writer.writeInteger(Int16(0)) }
        writer.writeInteger(Int32(0))
        if isFlexible { writer.writeInteger(UInt8(0)) }
        return writer.finish()
    }
}

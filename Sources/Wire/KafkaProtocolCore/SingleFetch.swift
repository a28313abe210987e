// Fast-path coding for a Fetch with one partition or an unchanged session, which consumers and followers typically send
// under light load. The wire format is that of `FetchRequest` and `FetchResponse`, but no arrays are allocated.

package import Basics
package import Bytes

/// The top-level fields of a Fetch request, except the rack.
package struct FetchRequestParameters: Hashable, Sendable {
    package var replicaEpoch: Int64 = -1
    /// Negative for a consumer.
    package var replicaId: Int32 = -1
    package var maxWaitMs: Int32 = 0
    package var minBytes: Int32 = 0
    package var maxBytes: Int32 = 0
    package var sessionId: Int32 = 0
    package var sessionEpoch: Int32 = -1
    package var isolationLevel: Int8 = 0

    fileprivate init() {}

    package init(_ request: FetchRequest, version: Int16) {
        replicaId = version >= 15 ? request.replicaState.replicaId : request.replicaId
        replicaEpoch = version >= 15 ? request.replicaState.replicaEpoch : -1
        maxWaitMs = request.maxWaitMs
        minBytes = request.minBytes
        maxBytes = request.maxBytes
        isolationLevel = request.isolationLevel
        sessionId = request.sessionId
        sessionEpoch = request.sessionEpoch
    }
}

/// The per-partition fields of a Fetch request.
package struct FetchPosition: Hashable, Sendable {
    package var partition: Int32 = 0
    package var currentLeaderEpoch: Int32 = -1
    package var fetchOffset: Int64 = 0
    package var lastFetchedEpoch: Int32 = -1
    package var partitionMaxBytes: Int32 = 0
    package var logStartOffset: Int64 = -1
    /// The high watermark that a follower already knows; `Int64.max` if the request does not report one.
    package var highWatermark = Int64.max

    fileprivate init() {}

    package init(_ requested: FetchRequest.FetchPartition) {
        partition = requested.partition
        currentLeaderEpoch = requested.currentLeaderEpoch
        fetchOffset = requested.fetchOffset
        lastFetchedEpoch = requested.lastFetchedEpoch
        logStartOffset = requested.logStartOffset
        partitionMaxBytes = requested.partitionMaxBytes
        highWatermark = requested.highWatermark
    }
}

/// A Fetch request with at most one partition.
package struct SingleFetchRequest {
    package private(set) var parameters = FetchRequestParameters()
    /// Nil if the request names no partition.
    package private(set) var position: FetchPosition?
    package private(set) var topicId = Uuid.zero
    /// The topic name's location in the frame. Keeping the struct free of references and within 128 bytes makes it
    /// cheap to pass.
    private var name: (start: Int32, count: Int32) = (-1, 0)

    package var hasTopicName: Bool { name.start >= 0 }

    /// Returns the UTF-8 topic name, or nil if the request uses a topic ID. `reader` must be the reader passed to
    /// `init`.
    package func topicName(in reader: ByteReader) -> ByteSlice? {
        hasTopicName ? reader.bytes[Int(name.start)..<Int(name.start) + Int(name.count)] : nil
    }

    /// Decodes a request of `version`. Returns nil if it is malformed or has several partitions, forgotten topics, a
    /// rack or unknown fields; the caller then falls back to `FetchRequest`.
    package init?(_ reader: ByteReader, version: Int16) {
        var fields = FastPathReader(reader, isFlexible: version >= FetchRequest.flexibleFrom)
        fields.require(FetchRequest.versions.contains(version))
        if version < 15 { parameters.replicaId = fields.integer() }
        parameters.maxWaitMs = fields.integer()
        parameters.minBytes = fields.integer()
        parameters.maxBytes = fields.integer()
        parameters.isolationLevel = fields.integer()
        if version >= 7 {
            parameters.sessionId = fields.integer()
            parameters.sessionEpoch = fields.integer()
        }
        let topicCount = fields.length()
        fields.require(topicCount == 0 || topicCount == 1)
        if topicCount == 1 {
            if version < SingleFetchResponse.firstVersionWithTopicIds {
                let range = fields.skip(fields.stringLength())
                name = (Int32(clamping: range.lowerBound), Int32(clamping: range.count))
            } else {
                topicId = fields.uuid()
            }
            fields.require(fields.length() == 1)
            position = SingleFetchRequest.readPosition(&fields, version: version)
            fields.require(fields.tagCount() == 0)
        }
        if version >= 7 { fields.require(fields.length() == 0) }
        if version >= 11 { fields.require(fields.stringLength() == 0) }
        var tagCount = fields.tagCount()
        // The cluster ID, which only the metadata quorum checks.
        if let size = fields.beginTaggedField(tag: 0, of: &tagCount) {
            fields.require(size < 128 && fields.skip(fields.stringLength()).count == size - 1)
        }
        if version >= 15, let size = fields.beginTaggedField(tag: 1, of: &tagCount) {
            parameters.replicaId = fields.integer()
            parameters.replicaEpoch = fields.integer()
            fields.require(size == 13 && fields.tagCount() == 0)
        }
        guard fields.isValid, tagCount == 0 else { return nil }
    }

    @inline(__always)
    private static func readPosition(_ fields: inout FastPathReader, version: Int16) -> FetchPosition {
        var position = FetchPosition()
        position.partition = fields.integer()
        if version >= 9 { position.currentLeaderEpoch = fields.integer() }
        position.fetchOffset = fields.integer()
        if version >= 12 { position.lastFetchedEpoch = fields.integer() }
        if version >= 5 { position.logStartOffset = fields.integer() }
        position.partitionMaxBytes = fields.integer()
        var tagCount = fields.tagCount()
        // The replica's directory ID, which only the metadata quorum checks.
        if version >= 17, let size = fields.beginTaggedField(tag: 0, of: &tagCount) {
            fields.require(fields.skip(size).count == 16)
        }
        if version >= 18, let size = fields.beginTaggedField(tag: 1, of: &tagCount) {
            position.highWatermark = fields.integer()
            fields.require(size == 8)
        }
        fields.require(tagCount == 0)
        return position
    }
}

/// A successful single-partition Fetch response with no aborted transactions.
package struct SingleFetchResponse {
    fileprivate static let firstVersionWithTopicIds: Int16 = 13

    package var sessionId: Int32 = 0
    package var topicName = ""
    package var topicId = Uuid.zero
    package var partition: Int32 = 0
    package var highWatermark: Int64 = 0
    package var lastStableOffset: Int64 = -1
    package var logStartOffset: Int64 = -1
    /// Whether to encode the aborted transaction list as empty rather than null.
    package var includesAbortedList = false
    package var records: FileRegion?

    package init() {}

    /// Encodes the response frame. `spare` is a buffer that `ByteWriter` may reuse.
    ///
    /// The size includes 30 bytes that every version has: the correlation ID, throttle time, partition index, error
    /// code, high watermark and last stable offset. `lengths` covers the length prefixes and empty tag sections.
    package func frame(version: Int16, correlationId: Int32, spare: inout Memory) -> [Outgoing] {
        let isFlexible = version >= FetchResponse.flexibleFrom
        let recordBytes = records?.count ?? 0
        let topicBytes =
            version < SingleFetchResponse.firstVersionWithTopicIds ? WireSize.string(topicName, isFlexible) : 16
        let lengths = isFlexible ? 3 + sizeOfUnsignedVarint(UInt32(truncatingIfNeeded: recordBytes + 1)) + 4 : 16
        let size = 30 + topicBytes + lengths + (version >= 5 ? 8 : 0) + (version >= 7 ? 6 : 0) + (version >= 11 ? 4 : 0)
        var writer = ByteWriter(capacity: 4 + size, reusing: &spare)
        writer.writeInteger(Int32(clamping: size + recordBytes))
        writer.writeInteger(correlationId)
        if isFlexible { writer.writeInteger(UInt8(0)) }
        // The throttle time.
        writer.writeInteger(Int32(0))
        if version >= 7 {
            writer.writeInteger(ErrorCode.none.rawValue)
            writer.writeInteger(sessionId)
        }
        writer.writeLength(1, flexible: isFlexible)
        if version < SingleFetchResponse.firstVersionWithTopicIds {
            writer.writeString(topicName, isFlexible)
        } else {
            writer.writeUuid(topicId)
        }
        writer.writeLength(1, flexible: isFlexible)
        writer.writeInteger(partition)
        writer.writeInteger(ErrorCode.none.rawValue)
        writer.writeInteger(highWatermark)
        writer.writeInteger(lastStableOffset)
        if version >= 5 { writer.writeInteger(logStartOffset) }
        writer.writeLength(includesAbortedList ? 0 : -1, flexible: isFlexible)
        // No preferred read replica.
        if version >= 11 { writer.writeInteger(Int32(-1)) }
        writer.writeLength(recordBytes, flexible: isFlexible)
        if let records { writer.splice(records) }
        // Empty tagged fields for the partition, topic and response.
        for _ in 0..<(isFlexible ? 3 : 0) { writer.writeInteger(UInt8(0)) }
        return writer.finish()
    }
}

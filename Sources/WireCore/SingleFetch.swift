// Fetch for one partition, or for no change in a session: what consumers and followers send when few records flow. Both types have the
// same bytes on the wire as `FetchRequest` and `FetchResponse`, and no lists in memory.

package import Basics
package import Bytes

/// What a Fetch request says beside its partitions and its rack.
package struct FetchTerms: Hashable, Sendable {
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
        (maxWaitMs, minBytes, maxBytes) = (request.maxWaitMs, request.minBytes, request.maxBytes)
        (isolationLevel, sessionId, sessionEpoch) = (request.isolationLevel, request.sessionId, request.sessionEpoch)
    }
}

/// What a Fetch request says of one partition.
package struct FetchPosition: Hashable, Sendable {
    package var partition: Int32 = 0
    package var currentLeaderEpoch: Int32 = -1
    package var fetchOffset: Int64 = 0
    package var lastFetchedEpoch: Int32 = -1
    package var partitionMaxBytes: Int32 = 0
    package var logStartOffset: Int64 = -1
    package var highWatermark = Int64.max

    fileprivate init() {}

    package init(_ given: FetchRequest.FetchPartition) {
        (partition, currentLeaderEpoch, fetchOffset) = (given.partition, given.currentLeaderEpoch, given.fetchOffset)
        (lastFetchedEpoch, logStartOffset) = (given.lastFetchedEpoch, given.logStartOffset)
        (partitionMaxBytes, highWatermark) = (given.partitionMaxBytes, given.highWatermark)
    }
}

/// A Fetch request with at most one partition.
package struct SingleFetchRequest {
    package private(set) var terms = FetchTerms()
    /// Nil if the request names no partition.
    package private(set) var position: FetchPosition?
    package private(set) var topicId = Uuid.zero
    /// Where the frame has the name. Without references and with at most 128 bytes the struct costs little to pass on.
    private var name: (start: Int32, count: Int32) = (-1, 0)

    package var hasTopicName: Bool { name.start >= 0 }

    /// The name in UTF-8; nil if the client names the topic by its id. `reader` is the one that was read.
    package func topicName(in reader: ByteReader) -> ByteSlice? {
        hasTopicName ? reader.bytes[Int(name.start)..<Int(name.start) + Int(name.count)] : nil
    }

    /// Reads a request of `version`. Returns nil for one with several partitions, forgotten ones, a rack, unknown fields or a mistake:
    /// `FetchRequest` reads it, or says what is wrong.
    package init?(_ reader: ByteReader, version: Int16) {
        var fields = ShortFormReader(reader, isFlexible: version >= FetchRequest.flexibleFrom)
        fields.require(FetchRequest.versions.contains(version))
        if version < 15 { terms.replicaId = fields.integer() }
        (terms.maxWaitMs, terms.minBytes, terms.maxBytes) = (fields.integer(), fields.integer(), fields.integer())
        terms.isolationLevel = fields.integer()
        if version >= 7 { (terms.sessionId, terms.sessionEpoch) = (fields.integer(), fields.integer()) }
        let topicCount = fields.length()
        fields.require(topicCount == 0 || topicCount == 1)
        if topicCount == 1 {
            if version < SingleFetchResponse.firstVersionWithIds {
                let range = fields.skip(fields.textLength())
                name = (Int32(clamping: range.lowerBound), Int32(clamping: range.count))
            } else {
                topicId = fields.uuid()
            }
            fields.require(fields.length() == 1)
            position = SingleFetchRequest.readPosition(&fields, version)
            fields.require(fields.tagCount() == 0)
        }
        if version >= 7 { fields.require(fields.length() == 0) }
        if version >= 11 { fields.require(fields.textLength() == 0) }
        var tagCount = fields.tagCount()
        // The id of the cluster, which only the quorum checks.
        if let size = fields.begin(tag: 0, of: &tagCount) {
            fields.require(size < 128 && fields.skip(fields.textLength()).count == size - 1)
        }
        if version >= 15, let size = fields.begin(tag: 1, of: &tagCount) {
            (terms.replicaId, terms.replicaEpoch) = (fields.integer(), fields.integer())
            fields.require(size == 13 && fields.tagCount() == 0)
        }
        guard fields.fits, tagCount == 0 else { return nil }
    }

    @inline(__always)
    private static func readPosition(_ fields: inout ShortFormReader, _ version: Int16) -> FetchPosition {
        var position = FetchPosition()
        position.partition = fields.integer()
        if version >= 9 { position.currentLeaderEpoch = fields.integer() }
        position.fetchOffset = fields.integer()
        if version >= 12 { position.lastFetchedEpoch = fields.integer() }
        if version >= 5 { position.logStartOffset = fields.integer() }
        position.partitionMaxBytes = fields.integer()
        var tagCount = fields.tagCount()
        // The directory of the replica, likewise.
        if version >= 17, let size = fields.begin(tag: 0, of: &tagCount) { fields.require(fields.skip(size).count == 16) }
        if version >= 18, let size = fields.begin(tag: 1, of: &tagCount) {
            position.highWatermark = fields.integer()
            fields.require(size == 8)
        }
        fields.require(tagCount == 0)
        return position
    }
}

/// The response for one partition that was read without an error, and has no aborted transactions to name.
package struct SingleFetchResponse {
    fileprivate static let firstVersionWithIds: Int16 = 13

    package var sessionId: Int32 = 0
    package var topicName = ""
    package var topicId = Uuid.zero
    package var partition: Int32 = 0
    package var highWatermark: Int64 = 0
    package var lastStableOffset: Int64 = -1
    package var logStartOffset: Int64 = -1
    /// Whether the list of aborted transactions is empty. Else it is null.
    package var listsAborted = false
    package var records: FileRegion?

    package init() {}

    /// `spare` is as for `ByteWriter`.
    package func frame(version: Int16, correlationId: Int32, spare: inout Memory) -> [Outgoing] {
        let (isFlexible, recordBytes) = (version >= FetchResponse.flexibleFrom, records?.count ?? 0)
        let name = version < SingleFetchResponse.firstVersionWithIds ? WireSize.string(topicName, isFlexible) : 16
        let lengths = isFlexible ? 3 + sizeOfUnsignedVarint(UInt32(truncatingIfNeeded: recordBytes + 1)) + 4 : 16
        let size = 30 + name + lengths + (version >= 5 ? 8 : 0) + (version >= 7 ? 6 : 0) + (version >= 11 ? 4 : 0)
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
        writer.writeLength(1, isFlexible)
        if version < SingleFetchResponse.firstVersionWithIds {
            writer.writeString(topicName, isFlexible)
        } else {
            writer.writeUuid(topicId)
        }
        writer.writeLength(1, isFlexible)
        writer.writeInteger(partition)
        writer.writeInteger(ErrorCode.none.rawValue)
        writer.writeInteger(highWatermark)
        writer.writeInteger(lastStableOffset)
        if version >= 5 { writer.writeInteger(logStartOffset) }
        writer.writeLength(listsAborted ? 0 : -1, isFlexible)
        // No replica is nearer.
        if version >= 11 { writer.writeInteger(Int32(-1)) }
        writer.writeLength(recordBytes, isFlexible)
        if let records { writer.splice(records) }
        // Partition, topic and response end without tagged fields.
        for _ in 0..<(isFlexible ? 3 : 0) { writer.writeInteger(UInt8(0)) }
        return writer.finish()
    }
}

// Encodes a Metadata response around topics that are already encoded, without copying them.

import Bytes
import KafkaProtocol
import ReplicaManagement

extension MetadataResponse {
    /// Like `frameWithErrors`, with `encoded` ahead of this response's own topics.
    func frame(
        inserting encoded: EncodedTopics, version: Int16, correlationId: Int32
    ) -> (chunks: [Outgoing], errorCodes: [Int16]) {
        let isFlexible = version >= MetadataResponse.flexibleFrom
        let topicCount = encoded.count + topics.count
        let compactCount = UInt32(clamping: topicCount + 1)
        let countGrowth =
            isFlexible
            ? sizeOfUnsignedVarint(compactCount) - sizeOfUnsignedVarint(UInt32(clamping: topics.count + 1)) : 0
        // The header has the correlation ID, and an empty tag section in flexible versions.
        let ownSize = (isFlexible ? 5 : 4) + encodedSize(version: version) + countGrowth
        var writer = ByteWriter(capacity: 4 + ownSize + min(encoded.bytes.count, ByteWriter.maxCopiedSplice))
        writer.writeInteger(Int32(clamping: ownSize + encoded.bytes.count))
        writer.writeInteger(correlationId)
        if isFlexible { writer.writeInteger(UInt8(0)) }
        if version >= 3 { writer.writeInteger(throttleTimeMs) }
        writer.writeStructs(brokers, version, isFlexible)
        if version >= 2 { writer.writeNullableString(clusterId, isFlexible) }
        if version >= 1 { writer.writeInteger(controllerId) }
        writer.writeCount(topicCount, isFlexible: isFlexible)
        writer.splice(encoded.bytes)
        for topic in topics { topic.write(to: &writer, version: version) }
        if (8...10).contains(version) { writer.writeInteger(clusterAuthorizedOperations) }
        if version >= 13 { writer.writeErrorCode(errorCode.rawValue) }
        if isFlexible { writer.writeInteger(UInt8(0)) }
        let errorCodes = encoded.errorCodes + writer.errorCodes
        return (writer.finish(), errorCodes)
    }
}

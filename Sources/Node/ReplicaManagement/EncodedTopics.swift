// The topics of a Metadata response in their wire format, so that responses can share them.

package import Bytes
package import KafkaProtocol

/// Consecutive elements of `MetadataResponse.topics`.
package struct EncodedTopics: Sendable {
    /// The versions that changed the encoding of a topic.
    private static let layouts: [Int16] = [0, 1, 5, 7, 8, 9, 10]

    package let count: Int
    package let bytes: ByteSlice
    /// The nonzero error codes in `bytes`.
    package let errorCodes: [Int16]

    /// The lowest version that encodes an existing topic like `version`.
    static func layout(of version: Int16) -> Int16 { layouts.last { $0 <= version } ?? version }

    package init(_ topic: MetadataResponse.MetadataResponseTopic, version: Int16) {
        var writer = ByteWriter(capacity: topic.encodedSize(version: version))
        topic.write(to: &writer, version: version)
        count = 1
        errorCodes = writer.errorCodes
        bytes = writer.finishSlice()
    }

    package init(joining parts: [EncodedTopics]) {
        var writer = ByteWriter(capacity: parts.reduce(0) { $0 + $1.bytes.count })
        var count = 0
        var errorCodes: [Int16] = []
        for part in parts {
            writer.write(part.bytes)
            count += part.count
            if !part.errorCodes.isEmpty { errorCodes += part.errorCodes }
        }
        self.count = count
        self.errorCodes = errorCodes
        bytes = writer.finishSlice()
    }

    /// A copy of one topic with other authorized operations. They are the last field, before the empty tag section of
    /// the flexible versions.
    package init(_ topic: EncodedTopics, authorizedOperations: Int32, version: Int16) {
        precondition(topic.count == 1 && version >= 8, "only one topic, from version 8 on, has authorized operations")
        count = 1
        errorCodes = topic.errorCodes
        bytes = topic.bytes.copied()
        bytes.patch(authorizedOperations, at: bytes.count - (version >= MetadataResponse.flexibleFrom ? 5 : 4))
    }
}

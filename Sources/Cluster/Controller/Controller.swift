// The active controller's state machine. It turns each request into a `Decision`: metadata records plus a response.
// Decisions are based on the whole log, including uncommitted records. The metadata changes only when records are
// replayed, and the response is sent once they commit. A decision's records form one atomic batch.
//
// The controller does no I/O. `MetadataDriver` runs it on the quorum's event loop, appends its records, and reloads its
// image after a log truncation. If leadership is lost, pending decisions fail with NOT_CONTROLLER, although the next
// leader may still commit them.

package import Basics
package import ClusterImage
package import Configuration
package import KafkaProtocol

/// Records to append, and the response to send when they are committed.
package struct Decision<Reply: Sendable>: Sendable {
    package var records: [VersionedRecord] = []
    package var reply: Reply

    package init(records: [VersionedRecord] = [], reply: Reply) {
        self.records = records
        self.reply = reply
    }

    /// The error of a request that would write too many records: they are one batch, which is encoded, written and
    /// replayed at once.
    func sizeError(maxCount: Int = 10_000) -> ApiError? {
        guard records.count > maxCount else { return nil }
        return ApiError(
            .policyViolation,
            message:
                "Unable to perform excessively large batch operation: it has \(records.count) changes, and at most \(maxCount) are"
                + " allowed. Send them in several requests.")
    }
}

/// An error code with a text for the client.
struct ApiError: Error, Sendable {
    var code: ErrorCode
    var message: String?

    init(_ code: ErrorCode, message: String? = nil) {
        self.code = code
        self.message = message
    }

    static let tooManyPartitions = ApiError(
        .policyViolation, message: "Excessively large number of partitions per request.")
    static let quotaExceeded = ApiError(.throttlingQuotaExceeded, message: ErrorCode.throttlingQuotaExceeded.message)
}

/// Counts partitions that a client creates or deletes, and returns whether it may do so now (KIP-599).
package typealias PartitionQuota = (_ count: Int) -> Bool

/// The state of the active controller. It belongs to the event loop that drives the quorum.
package struct Controller: Sendable {
    /// The metadata image of all records in the log.
    package private(set) var image: ClusterImage
    package let node: NodeConfiguration
    /// Features that some nodes do not support yet. Not stored in the metadata log.
    package var featureGaps = FeatureGaps()
    private var randomState: SeededRandom

    package init(image: ClusterImage, node: NodeConfiguration, seed: UInt64) {
        self.image = image
        self.node = node
        randomState = SeededRandom(seed: seed)
    }

    /// Applies a record of the log. Only this changes the state.
    package mutating func replay(_ record: MetadataRecord, at offset: Offset) { image.replay(record, at: offset) }

    /// Skips control records, which change no metadata.
    package mutating func skip(to offset: Offset) { image.skip(to: offset) }

    mutating func newId() -> Uuid { Uuid.random(using: &randomState) }

    mutating func withRandom<Result>(
        _ body: (inout SeededRandom) throws(ApiError) -> Result
    ) throws(ApiError) -> Result { try body(&randomState) }

    // MARK: Producer ids

    /// Ids in one block (KIP-730).
    package static let producerIdBlockSize: Int64 = 1000

    /// Whether another block of producer ids fits into the type.
    package var hasProducerIds: Bool { 0...Int64.max - Controller.producerIdBlockSize ~= image.nextProducerId }

    /// Decides an AllocateProducerIds request. Returns the first id of the block. `hasProducerIds` must be true.
    package func allocateProducerIds(for broker: NodeId, epoch: Int64) -> Decision<Int64> {
        let least =
            image.configuration(.broker, name: "")[TieringConfiguration.firstProducerKey].flatMap(parseInteger) ?? 0
        let first = max(image.nextProducerId, Int64(least))
        let record = ProducerIdsRecord {
            $0.brokerId = broker.rawValue
            $0.brokerEpoch = epoch
            $0.nextProducerId = first + Controller.producerIdBlockSize
        }
        return Decision(records: [VersionedRecord(.producerIds(record), version: 0)], reply: first)
    }
}

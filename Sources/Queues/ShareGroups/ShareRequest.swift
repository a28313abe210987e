// ShareFetch and ShareAcknowledge requests and results, independent of the wire format.

package import Basics
package import Bytes
package import KafkaProtocol

package struct PartitionAcknowledgements: Sendable {
    let key: TopicIdPartition
    /// Nil if this partition's acknowledgements are malformed.
    let list: [ShareAcknowledgement]?

    package init(_ key: TopicIdPartition, list: [ShareAcknowledgement]?) {
        self.key = key
        self.list = list
    }
}

/// The fields common to ShareFetch and ShareAcknowledge.
package struct ShareRequest: Sendable {
    let client: ShareClient
    /// The share session epoch.
    let epoch: Int32
    let acknowledgements: [PartitionAcknowledgements]

    package init(_ client: ShareClient, epoch: Int32, acknowledgements: [PartitionAcknowledgements]) {
        self.client = client
        self.epoch = epoch
        self.acknowledgements = acknowledgements
    }

    var opensSession: Bool { epoch == ShareSessions.openEpoch }
    /// Closing a session releases the member's unacknowledged records.
    var closesSession: Bool { epoch == ShareSessions.closeEpoch }
}

/// The fetch parameters of a ShareFetch request.
package struct ShareFetchParameters: Sendable {
    /// Partitions to add to the session, and to remove from it.
    package var added: [TopicIdPartition] = []
    package var removed: Set<TopicIdPartition> = []
    /// The request only renews locks.
    package var isRenewal = false
    package var maxWait = Duration.zero
    package var minBytes = 0
    package var maxBytes = 0
    package var maxRecords = 0
    /// The preferred number of records per acquired range.
    package var batchSize = 1
    /// Whether `maxRecords` is strict, even in the middle of a batch.
    package var isExact = false

    package init() {}
}

/// The result of one partition's acknowledgements.
package struct ShareResult: Error {
    package let code: ErrorCode
    package let message: String?

    init(_ code: ErrorCode, message: String? = nil) {
        self.code = code
        self.message = message
    }
}

/// The response to a ShareFetch or ShareAcknowledge request, with one `Part` per partition.
package struct ShareOutcome: Sendable {
    package struct Part: Sendable {
        package let key: TopicIdPartition
        /// The fetch error.
        package var code = ErrorCode.none
        /// Nil if the request had no acknowledgements for this partition.
        package var acknowledged: ShareResult?
        package var ranges: [ShareAcquiredRange] = []
        /// The record batches that contain `ranges`.
        package var chunks: [Outgoing] = []
        /// A hint for a client that contacted the wrong broker.
        package var leader: (id: NodeId, epoch: LeaderEpoch)?
    }

    /// The top-level error code.
    package let code: ErrorCode
    /// The acquisition lock timeout.
    package var lockMilliseconds: Int32 = 0
    package var parts: [Part] = []

    package init(_ code: ErrorCode) { self.code = code }
}

// What a member of a share group asks, and what it gets, in whichever protocol.

package import Basics
package import Bytes
package import WireProtocol

/// The acknowledgements of the records of one partition.
package struct PartitionAcknowledgements: Sendable {
    let key: TopicIdPartition
    /// Nil if the request is malformed here.
    let list: [ShareAcknowledgement]?

    package init(_ key: TopicIdPartition, _ list: [ShareAcknowledgement]?) { (self.key, self.list) = (key, list) }
}

/// One step in the session of a member.
package struct ShareRequest: Sendable {
    let client: ShareClient
    /// The number of the request in its session (`ShareSessions`).
    let epoch: Int32
    let acknowledgements: [PartitionAcknowledgements]

    package init(_ client: ShareClient, epoch: Int32, acknowledgements: [PartitionAcknowledgements]) {
        (self.client, self.epoch, self.acknowledgements) = (client, epoch, acknowledgements)
    }

    var opensSession: Bool { epoch == ShareSessions.firstEpoch }
    /// The last request of a session gives back all records of the member that it does not acknowledge.
    var closesSession: Bool { epoch == ShareSessions.lastEpoch }
}

/// The records that a member wants.
package struct ShareDemand: Sendable {
    /// Partitions that join its session, and that leave it.
    package var added: [TopicIdPartition] = []
    package var removed: Set<TopicIdPartition> = []
    /// The request only renews locks.
    package var isRenewal = false
    package var wait = Duration.zero
    /// The request waits for so many bytes.
    package var bytesMin = 0
    package var bytesMax = 0
    package var recordsMax = 0
    /// Records that the member likes to have in one range.
    package var batchSize = 1
    /// Whether the member takes no record beyond `recordsMax`, also in the middle of a batch.
    package var isExact = false

    package init() {}
}

/// What a member learns of its acknowledgements of one partition.
package struct ShareResult: Sendable {
    package let code: ErrorCode
    package let message: String?

    init(_ code: ErrorCode, _ message: String? = nil) { (self.code, self.message) = (code, message) }
}

package struct ShareOutcome: Sendable {
    package struct Part: Sendable {
        package let key: TopicIdPartition
        /// Why the member has got no records.
        package var code = ErrorCode.none
        /// Nil if the request has acknowledged nothing here.
        package var acknowledged: ShareResult?
        package var ranges: [ShareAcquiredRange] = []
        /// The record batches with the records of `ranges`.
        package var pieces: [Outgoing] = []
        /// Set for a member that has asked another broker than the leader.
        package var leader: (id: NodeId, epoch: LeaderEpoch)?
    }

    /// An error of the whole request.
    package let code: ErrorCode
    /// For how long the member has its records.
    package var lockMilliseconds: Int32 = 0
    package var parts: [Part] = []

    package init(_ code: ErrorCode) { self.code = code }
}

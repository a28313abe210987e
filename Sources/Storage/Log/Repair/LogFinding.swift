// The results of a log directory consistency check. `LogCheck` and `DirectoryCheck` produce them, the CLI prints them,
// and `LogRepair` acts on them.

package import Basics

/// One problem found by the check.
package struct LogFinding: Hashable, Sendable {
    package enum Kind: String, Sendable {
        /// Damaged bytes anywhere but at the end of the last segment.
        case damagedBatch = "damaged-batch"
        /// Damaged bytes at the end of the last segment.
        case damagedEnd = "damaged-end"
        case offsetIndex = "offset-index"
        case timeIndex = "time-index"
        case transactionIndex = "transaction-index"
        case producerSnapshot = "producer-snapshot"
        case leaderEpochs = "leader-epochs"
        case metadataSnapshot = "metadata-snapshot"
        case checkpoint
        /// An interrupted compaction left a damaged `.swap` segment.
        case compaction = "interrupted-compaction"
        /// Segments or a whole partition directory have disappeared since the last run.
        case missingRecords = "missing-records"
        case unreadable
    }

    package var kind: Kind
    package var path: String
    package var position: Int?
    /// The offset at the position, or of the missing records.
    package var offset: Offset?
    /// What is wrong, and the consequence.
    package var text: String
    /// The position and offsets of a damaged batch.
    package var damage: Damage?
    /// The number of valid batches and records after the damage.
    package var batchesAfter = 0
    package var recordsAfter = 0
    /// The transactions that are open where the damage begins, so that it may have held their markers.
    package var openTransactions: [InterruptedTransaction] = []

    init(_ kind: Kind, path: String, position: Int? = nil, offset: Offset? = nil, text: String) {
        self.kind = kind
        self.path = path
        self.position = position
        self.offset = offset
        self.text = text
    }

    /// Whether the finding is known to involve lost records, as opposed to, for example, an index that can be rebuilt.
    package var isDataLoss: Bool { [.damagedBatch, .damagedEnd, .metadataSnapshot, .missingRecords].contains(kind) }
}

package struct InterruptedTransaction: Hashable, Sendable {
    package let producerId: Int64
    package let firstOffset: Offset
}

/// The result of the check of one log.
package struct LogReport: Sendable {
    package var findings: [LogFinding] = []
    package var segments = 0
    package var batches = 0
    package var records = 0
    package var bytes = 0
    /// The base offset of the first segment.
    var start = Offset.zero
    /// The offset after the last good batch.
    package var end = Offset.zero
    /// The leader epoch checkpoint is trusted below this offset. Above it, the file may be stale, so the batches take
    /// precedence.
    package var epochsEnd = Offset(.max)
    /// Gaps between segments.
    package var gaps: [Range<Offset>] = []
    package var fingerprint: LogFingerprint?
    /// The records that are gone, as opposed to damaged. Set by `DirectoryCheck`.
    var missing: MissingRecords?
    /// Transactions that have lost their marker and run into an aborted transaction of the same producer. `offsets`
    /// extends from the start of the first to the start of the second.
    var unendedTransactions: [(producerId: Int64, offsets: Range<Offset>)] = []
    /// For each damaged segment by base offset, the transactions that its intact markers abort.
    var intactAborts: [Offset: [AbortedTransaction]] = [:]

    package init() {}
}

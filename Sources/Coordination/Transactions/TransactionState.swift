// The states of a transactional ID. The numbers are those of the log, the names those that clients see.

package enum TransactionState: Int8, CaseIterable, Sendable {
    /// There was no transaction since the last InitProducerId.
    case empty = 0
    case ongoing, prepareCommit, prepareAbort, completeCommit, completeAbort

    /// The name in the responses to ListTransactions and DescribeTransactions.
    package var name: String {
        switch self {
        case .empty: "Empty"
        case .ongoing: "Ongoing"
        case .prepareCommit: "PrepareCommit"
        case .prepareAbort: "PrepareAbort"
        case .completeCommit: "CompleteCommit"
        case .completeAbort: "CompleteAbort"
        }
    }

    /// Whether Kafka has a state with this name. Two of its states never occur here.
    package static func isKnown(_ name: String) -> Bool {
        allCases.contains { $0.name == name } || ["Dead", "PrepareEpochFence"].contains(name)
    }

    /// Whether the transaction is committed or aborted, and some partitions may still lack their markers.
    package var isEnding: Bool { self == .prepareCommit || self == .prepareAbort }
    /// Whether the next transaction may begin.
    package var hasNoTransaction: Bool { !isEnding && self != .ongoing }
}

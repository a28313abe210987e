// The states of a transactional ID. Raw values are stored in the log; clients see the names.

package enum TransactionState: Int8, CaseIterable, Sendable {
    /// No transaction has started since the last InitProducerId.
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

    /// Whether the outcome is decided but markers may still be outstanding.
    package var isEnding: Bool { self == .prepareCommit || self == .prepareAbort }
    /// Whether no transaction is in progress, so the next one may begin.
    package var hasNoTransaction: Bool { !isEnding && self != .ongoing }
}

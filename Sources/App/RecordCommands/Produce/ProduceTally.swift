// Counts the records that `martlet produce` has read, committed and failed to store. A tag is a record's sequence
// number in the input.

import ClientCore

/// Builds the summary of a produce command, and tracks the size of its open transaction.
struct ProduceTally: Sendable {
    private struct Transactions {
        /// The number of records per transaction, or nil for a single transaction.
        let commitEvery: Int?
        /// The record count and the last tag as of the latest commit.
        var committedCount = 0
        var committedTag = 0
    }

    private(set) var summary = ProduceSummary()
    private var transactions: Transactions?

    var hasFailed: Bool { summary.error != nil }
    var isTransactional: Bool { transactions != nil }

    /// Counts `count` more records, which extend the input to `tag`.
    mutating func recordRead(_ count: Int, through tag: Int) {
        summary.read += count
        summary.lastTag = tag
    }

    /// Failures arrive in any order. The summary keeps the error that is earliest in the input.
    mutating func record(_ failure: FailedRecords, mayBeStored: Bool) {
        summary.failed += failure.count
        if mayBeStored, !isTransactional { summary.failureOutcome = .unconfirmed }
        if !hasFailed || failure.firstTag ?? .max < summary.firstFailed ?? .max {
            summary.error = failure.error
            summary.errorTag = failure.firstTag
            summary.firstFailed = failure.firstTag
        }
    }

    /// With acks=0, only the final flush confirms that the brokers have received any record.
    mutating func recordFailedFlush(_ error: ClientError) {
        summary.error = error
        summary.errorTag = nil
        summary.firstFailed = nil
        summary.failed = summary.read
        summary.failureOutcome = .unconfirmed
    }

    // MARK: Transactions

    /// How many more records fit in the open transaction, or nil if unlimited.
    var transactionCapacity: Int? {
        guard let transactions, let commitEvery = transactions.commitEvery else { return nil }
        return commitEvery - (summary.read - transactions.committedCount)
    }

    mutating func beginTransactions(commitEvery: Int?) { transactions = Transactions(commitEvery: commitEvery) }

    mutating func recordCommit() {
        transactions?.committedCount = summary.read
        transactions?.committedTag = summary.lastTag
    }

    /// Records that a commit failed, but may have taken effect.
    mutating func recordUnconfirmedCommit() { summary.failureOutcome = .possiblyCommitted }

    /// Counts all records since the last commit as failed.
    mutating func recordAbort(because error: ClientError?) {
        guard let transactions, summary.read > transactions.committedCount else { return }
        summary.failed = summary.read - transactions.committedCount
        summary.firstFailed = transactions.committedTag + 1
        summary.error = summary.error ?? error
    }
}

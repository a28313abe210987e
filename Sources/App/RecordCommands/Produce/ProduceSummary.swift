// The record counts and the first error of `martlet produce`. A tag is a record's sequence number in the input.

import ClientCore
import Environment

/// The outcome of a produce command.
struct ProduceSummary: Sendable {
    /// The state of the failed records, as the summary prints it.
    enum FailureOutcome: String {
        case notStored = "not stored"
        /// Outside a transaction, a broker may have stored some of the records although no response said so.
        case unconfirmed
        /// The commit of their transaction was not confirmed, so either all or none are stored.
        case possiblyCommitted = "possibly stored"
    }

    /// The number of records that were read.
    var read = 0
    /// The tag of the last line or file that was read.
    var lastTag = 0
    var failed = 0
    /// The first error, and the tag of the record that caused it.
    var error: ClientError?
    var errorTag: Int?
    /// The tag of the first record that was not stored. In a transaction, it can precede `errorTag`.
    var firstFailed: Int?
    var failureOutcome = FailureOutcome.notStored
    /// The first error in writing the delivery reports, other than a closed pipe.
    var reportError: FileError?

    var stored: Int { read - failed }
}

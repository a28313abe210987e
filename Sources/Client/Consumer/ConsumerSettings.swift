// The settings of a consumer by assignment.

import Basics

/// Sizes, timeouts and policies of a consumer.
package struct ConsumerSettings: Sendable {
    /// What the consumer does when the log does not have the next offset.
    package enum OutOfRange: Sendable {
        /// The partition fails.
        case fail
        /// The consumer continues at the start of the log if the offset is below it, and at the end if it is above.
        case nearest
        case earliest
        case latest
    }

    /// Limit of the records in one response.
    package var fetchBytesMax = 32 << 20
    /// Limit of the records of each partition in one response.
    package var partitionBytesMax = 4 << 20
    /// The broker responds when it has so many bytes, or after `fetchWait`.
    package var fetchBytesMin = 1
    package var fetchWait = Duration.milliseconds(500)
    /// Limit of the batches that the owner has not released. Above it the consumer does not fetch.
    package var bufferBytes = 64 << 20
    /// If true, the consumer leaves out records of aborted and open transactions.
    package var readsCommitted = false
    package var outOfRange = OutOfRange.fail
    package var rack = ""

    package init() {}
}

// Estimates the peak memory of a release, a batch of due records for one partition or AMQP exchange. The whole amount
// is reserved before the records are read, so a release never waits for memory while it holds some.

package struct ReleaseMemory {
    package static let maxConcurrentCopies = 16
    private static let maxCopyBytes = 1 << 20
    private static let bytesPerDecodedMessage = 1024

    private let byteCount: Int
    private let recordCount: Int

    package init(byteCount: Int, recordCount: Int) {
        self.byteCount = byteCount
        self.recordCount = recordCount
    }

    private var decodedBytes: Int { byteCount + recordCount * ReleaseMemory.bytesPerDecodedMessage }

    /// The total size of the copies that an exchange may have in flight to its queues. At least one copy fits.
    package var copyBytes: Int {
        max(decodedBytes, min(ReleaseMemory.maxConcurrentCopies * decodedBytes, ReleaseMemory.maxCopyBytes))
    }

    /// A batch exists twice while it is read, and while it is sent to another broker.
    func peakBytes(isForExchange: Bool) -> Int { isForExchange ? decodedBytes + 2 * copyBytes : 2 * byteCount + 4096 }
}

// Process resource usage, for metrics.

package import Basics

package struct ProcessUsage: Sendable {
    /// Total user and system CPU time.
    package var processorTime: Duration
    package var residentBytes: Int
    /// Bytes that were read from disks and written to them.
    package var diskReadBytes: Int
    package var diskWrittenBytes: Int
    package var startedAt: Timestamp

    package init(
        processorTime: Duration, residentBytes: Int, diskReadBytes: Int, diskWrittenBytes: Int, startedAt: Timestamp
    ) {
        self.processorTime = processorTime
        self.residentBytes = residentBytes
        self.diskReadBytes = diskReadBytes
        self.diskWrittenBytes = diskWrittenBytes
        self.startedAt = startedAt
    }
}

// Process resource usage, for metrics.

package import Basics

package struct ProcessUsage: Sendable {
    /// Total user and system CPU time.
    package var cpuTime: Duration
    package var residentBytes: Int
    package var diskReadBytes: Int
    package var diskWrittenBytes: Int
    package var startedAt: Timestamp

    package init(
        cpuTime: Duration, residentBytes: Int, diskReadBytes: Int, diskWrittenBytes: Int, startedAt: Timestamp
    ) {
        self.cpuTime = cpuTime
        self.residentBytes = residentBytes
        self.diskReadBytes = diskReadBytes
        self.diskWrittenBytes = diskWrittenBytes
        self.startedAt = startedAt
    }
}

// How far a starting node is with opening its logs, for probes and people who wait for it.

import Synchronization

/// Counts what is left to open. Any thread may call.
package final class RecoveryProgress: Sendable {
    private let logs = Atomic(0)
    private let segments = Atomic(0)

    package init() {}

    /// Logs that are not open yet.
    package var logsLeft: Int { logs.load(ordering: .relaxed) }
    /// Segments that are not open yet, of the logs that are being opened.
    package var segmentsLeft: Int { segments.load(ordering: .relaxed) }

    package func addLogs(_ count: Int) { logs.add(count, ordering: .relaxed) }
    package func openedLog() { logs.subtract(1, ordering: .relaxed) }

    fileprivate func addSegments(_ count: Int) { segments.add(count, ordering: .relaxed) }
}

/// A log that is being opened. Its last reference ends with the work on the log, also after an error.
package final class OpeningLog {
    private let progress: RecoveryProgress
    private var segmentsLeft: Int

    package init(segmentCount: Int, progress: RecoveryProgress) {
        self.progress = progress
        segmentsLeft = segmentCount
        progress.addSegments(segmentCount)
    }

    deinit { progress.addSegments(-segmentsLeft) }

    package func openedSegment() {
        segmentsLeft -= 1
        progress.addSegments(-1)
    }
}

// Tracks log loading progress during startup, for health probes and operators.

import Synchronization

/// Counts the logs and segments that remain to be opened. Thread-safe.
package final class RecoveryProgress: Sendable {
    private let logs = Atomic(0)
    private let segments = Atomic(0)

    package init() {}

    /// Logs that are not open yet.
    package var remainingLogs: Int { logs.load(ordering: .relaxed) }
    /// The remaining segments of the logs currently being opened.
    package var remainingSegments: Int { segments.load(ordering: .relaxed) }

    package func addLogs(_ count: Int) { logs.add(count, ordering: .relaxed) }
    package func openedLog() { logs.subtract(1, ordering: .relaxed) }

    fileprivate func addSegments(_ count: Int) { segments.add(count, ordering: .relaxed) }
}

/// Tracks one log while it is being opened. Deinitialization subtracts its remaining segments, so the count stays
/// correct after an error.
package final class LogLoadProgress {
    private let progress: RecoveryProgress
    private var remainingSegments: Int

    package init(segmentCount: Int, progress: RecoveryProgress) {
        self.progress = progress
        remainingSegments = segmentCount
        progress.addSegments(segmentCount)
    }

    deinit { progress.addSegments(-remainingSegments) }

    package func openedSegment() {
        remainingSegments -= 1
        progress.addSegments(-1)
    }
}

// Tests the counts of logs and segments that remain to be recovered at startup.

import Basics
import Environment
import Log
import Reactor
import Testing

@Suite struct RecoveryProgressTests {
    @Test func `a loaded log is no longer counted as remaining`() throws {
        let directory = Directory()
        let progress = RecoveryProgress()
        progress.addLogs(2)
        var loader = LogLoader(
            partition: TopicPartition("t", 0), directory: directory.path, fileSystem: RealFileSystem(),
            configuration: LogConfiguration(), isClean: true, recoveryPoint: .zero, progress: progress)
        _ = try loader.load()
        progress.openedLog()
        #expect(progress.remainingLogs == 1 && progress.remainingSegments == 0)
    }

    @Test func `segments of a log that fails to load are no longer counted as remaining`() {
        let progress = RecoveryProgress()
        do {
            let opening = LogLoadProgress(segmentCount: 5, progress: progress)
            #expect(progress.remainingSegments == 5)
            opening.openedSegment()
        }
        #expect(progress.remainingSegments == 0)
    }
}

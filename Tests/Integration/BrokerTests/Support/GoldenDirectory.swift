// A temporary copy of a log directory that Apache Kafka wrote.

import Foundation
import RecordedData

/// Unpacks a recorded log directory archive and runs `body` with its path.
func withGoldenDirectory(_ archive: String, _ body: (String) throws -> Void) throws {
    try withDirectory { directory in
        let parent = URL(fileURLWithPath: directory).deletingLastPathComponent()
        try Recorded.unpack(archive, to: parent.path)
        try body(directory)
    }
}

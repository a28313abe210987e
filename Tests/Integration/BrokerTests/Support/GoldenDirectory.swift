// A temporary copy of a log directory that Apache Kafka wrote.

import Foundation
import RecordedData

/// Unpacks `archive` of the recorded data and runs `body` with the path of the directory in it.
func withGoldenDirectory(_ archive: String, _ body: (String) throws -> Void) throws {
    try withDirectory { directory in
        let parent = URL(fileURLWithPath: directory).deletingLastPathComponent()
        try Recorded.unpack(archive, to: parent.path)
        try body(directory)
    }
}

// Selects seed counts by test level.

import Foundation

enum TestLevel {
    /// True in `make check`.
    static let isFull = ProcessInfo.processInfo.environment["MARTLET_FULL"] == "1"

    static func seeds(standard: UInt64, full: UInt64, from first: UInt64 = 1) -> Range<UInt64> {
        first..<first + (isFull ? full : standard)
    }
}

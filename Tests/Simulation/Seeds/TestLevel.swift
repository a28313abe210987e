// Selects seed counts by test level.

import Foundation

enum TestLevel {
    /// True in `make test-release`. Plain `swift test` runs the standard level.
    static let isRelease = ProcessInfo.processInfo.environment["MARTLET_TEST_LEVEL"] == "release"
    /// True in `make check`.
    static let isFull = ProcessInfo.processInfo.environment["MARTLET_FULL"] == "1"

    /// The release level runs a fifth of the full count.
    static func seeds(standard: UInt64, full: UInt64, from first: UInt64 = 1) -> Range<UInt64> {
        first..<first + (isFull ? full : isRelease ? max(standard, full / 5) : standard)
    }
}

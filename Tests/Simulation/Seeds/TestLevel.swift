// Selects seed counts by test level.

import Foundation

enum TestLevel {
    /// True in `make test-release`. Plain `swift test` runs the standard level.
    static let isRelease = ProcessInfo.processInfo.environment["MARTLET_TEST_LEVEL"] == "release"

    static func seeds(standard: UInt64, release: UInt64, from first: UInt64 = 1) -> Range<UInt64> {
        first..<first + (isRelease ? release : standard)
    }
}

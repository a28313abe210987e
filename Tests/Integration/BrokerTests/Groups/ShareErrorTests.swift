// Tests the partition-level error codes returned to share consumers.

import KafkaProtocol
import ShareGroups
import Testing

@Suite struct ShareErrorTests {
    /// The codes that the Java and librdkafka share consumers recover from or report per partition. Any other code is
    /// fatal to them.
    private static let toleratedCodes: Set<Int16> = [-1, 0, 2, 3, 6, 9, 29, 56, 74, 75, 78, 100, 103]

    @Test func `ShareFetch returns only error codes that clients handle`() {
        for number in Int16(-1)...200 {
            let code = ErrorCode(rawValue: number)
            #expect(Self.toleratedCodes.contains(code.forShareFetch.rawValue), "\(code)")
            #expect(code.forShareFetch.isError == code.isError, "\(code)")
        }
    }
}

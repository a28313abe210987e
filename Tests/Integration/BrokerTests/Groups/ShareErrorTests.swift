// The errors that members of share groups get for a partition.

import KafkaProtocol
import ShareGroups
import Testing

@Suite struct ShareErrorTests {
    /// What the share consumers of Java and librdkafka go on with, or report for one partition. At any other code they
    /// end.
    private static let borne: Set<Int16> = [-1, 0, 2, 3, 6, 9, 29, 56, 74, 75, 78, 100, 103]

    @Test func `a fetch carries only codes that clients know there`() {
        for number in Int16(-1)...200 {
            let code = ErrorCode(rawValue: number)
            #expect(Self.borne.contains(code.forFetch.rawValue), "\(code)")
            #expect(code.forFetch.isError == code.isError, "\(code)")
        }
    }
}

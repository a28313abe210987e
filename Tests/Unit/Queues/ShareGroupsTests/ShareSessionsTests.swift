import Basics
import KafkaProtocol
import ShareGroups
import Testing

@Suite struct ShareSessionsTests {
    private let partitions = (0..<3).map { TopicIdPartition(Uuid(high: 1, low: 1), partition: $0) }

    @Test func `session epochs are sequential`() throws {
        var sessions = ShareSessions()
        #expect(throws: ShareSessionError(code: .shareSessionNotFound)) { _ = try sessions.advance("a", epoch: 1) }
        _ = sessions.open("a", partitions: [partitions[0], partitions[0]], connection: 7)
        #expect(sessions["a"]?.partitions == [partitions[0]])
        let grown = try sessions.advance(
            "a", epoch: 1, adding: [partitions[1], partitions[2]], removing: [partitions[0]])
        #expect(grown.partitions == [partitions[1], partitions[2]])
        #expect(throws: ShareSessionError(code: .invalidShareSessionEpoch)) { _ = try sessions.advance("a", epoch: 1) }
        _ = try sessions.advance("a", epoch: 2)
        sessions.rotate("a", served: [partitions[1]])
        #expect(sessions["a"]?.partitions == [partitions[2], partitions[1]])
    }

    @Test func `closing an old connection does not affect the member's new session`() throws {
        var sessions = ShareSessions()
        let old = sessions.open("a", partitions: partitions, connection: 1)
        let other = sessions.open("b", partitions: partitions, connection: 1)
        let new = sessions.open("a", partitions: partitions, connection: 2)
        #expect(sessions.holders(of: "a") == [old.holder, new.holder])
        let freed = sessions.endConnection(1)
        #expect(freed == [old.holder, other.holder])
        #expect(sessions["a"] != nil && sessions["b"] == nil && sessions.holders(of: "a") == [new.holder])
        let closed = try sessions.close("a")
        #expect(closed == [new.holder] && sessions.isEmpty)
    }

    @Test func `a session reopened on the same connection keeps its records`() {
        var sessions = ShareSessions()
        let first = sessions.open("a", partitions: partitions, connection: 1)
        let second = sessions.open("a", partitions: partitions, connection: 1)
        #expect(second.holder == first.holder)
    }
}

import Basics
import Testing

/// Tests Kafka's Base64 text form of UUIDs.
@Suite struct UuidTests {
    @Test func `a UUID round-trips through its text form`() {
        var random = SeededRandom(seed: 1)
        for _ in 0..<1000 {
            let uuid = Uuid.random(using: &random)
            #expect(uuid.description.utf8.count == 22)
            #expect(Uuid(uuid.description) == uuid)
            #expect(!uuid.description.hasPrefix("-"))
        }
    }

    @Test func `parses UUIDs in Kafka's format`() {
        #expect(Uuid("AAAAAAAAAAAAAAAAAAAAAQ") == .metadataTopic)
        #expect(Uuid.zero.description == "AAAAAAAAAAAAAAAAAAAAAA")
        #expect(Uuid("_____________________w") == Uuid(high: .max, low: .max))
        #expect(Uuid("_____________________x") == nil)
        #expect(Uuid("____________________w") == nil)
    }
}

import Basics
import ShareGroups
import Testing

@Suite struct SharePartitionKeyTests {
    private let topicId = Uuid(high: 1, low: 2)

    @Test(arguments: ["workers", "eu:workers", ":", "a::b"]) func `a key round-trips`(groupId: String) {
        let key = SharePartitionKey(groupId: groupId, topicId: topicId, partition: 7)
        #expect(SharePartitionKey(key.description) == key)
    }

    @Test(arguments: [
        "", "workers", "workers:0", "workers:x:0", "workers:AAAAAAAAAAEAAAAAAAAAAg:-1", ":AAAAAAAAAAEAAAAAAAAAAg:0",
    ])
    func `malformed keys are rejected`(text: String) { #expect(SharePartitionKey(text) == nil) }
}

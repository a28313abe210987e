// The allowed differences between Martlet's responses and those recorded from Kafka. Each is due to a missing
// coordinator, state that the test does not recreate, or intentionally different behavior. Any other difference fails
// the test.

import KafkaProtocol

struct AllowedDifference {
    /// The name of the API; empty for any.
    var api = ""
    /// The whole path of the field; nil for any error code.
    var field: String?
    /// Value in the recorded response.
    var recorded: Set<String>
    /// Value in this broker's response; nil for any.
    var actual: String?
    var reason: String

    func covers(_ api: String, _ difference: FieldDifference) -> Bool {
        (self.api.isEmpty || api == self.api) && (field.map { $0 == difference.path } ?? difference.isErrorCode)
            && recorded.contains(difference.recorded) && (actual.map { $0 == difference.actual } ?? true)
    }

    /// Allowed in client sessions and standalone exchanges.
    static let common = [
        AllowedDifference(
            recorded: ["29", "30", "31", "53"], reason: "the client had logged in there, and lacked the right"),
        AllowedDifference(
            api: "InitProducerId", recorded: ["0", "14", "47", "50", "51", "53", "90"], actual: "16",
            reason: "a transactional id before its coordinator was asked for"),
        AllowedDifference(
            api: "AddPartitionsToTxn", recorded: ["51"], actual: "0",
            reason: "ours waits for the end of the last transaction"),
        AllowedDifference(
            api: "EndTxn", recorded: ["51"], actual: "0", reason: "the last transaction was still ending there"),
        AllowedDifference(
            api: "TxnOffsetCommit", recorded: ["0", "25"], actual: "22", reason: "the group had members there"),
        AllowedDifference(
            api: "TxnOffsetCommit", recorded: ["25"], actual: "69", reason: "the group had members there"),
        AllowedDifference(
            api: "WriteTxnMarkers", recorded: ["0"], actual: "6", reason: "the partition was led by another node"),
        AllowedDifference(api: "WriteTxnMarkers", recorded: ["0"], actual: "3", reason: "the topic was there"),
        AllowedDifference(
            api: "ListTransactions", field: "transactionStates", recorded: ["5", "6"],
            reason: "other producers were there"),
        AllowedDifference(
            api: "DescribeTransactions", field: "transactionStates.errorCode", recorded: ["0", "53", "105"],
            actual: "16", reason: "other producers were there"),
        AllowedDifference(
            api: "InitProducerId", recorded: ["14"], actual: "0",
            reason: "Kafka was still fetching a block of ids; ours waits for it"),
        AllowedDifference(
            api: "Metadata", field: "topics.errorCode", recorded: ["3"], actual: "0",
            reason: "Kafka creates the topic and says so later; ours waits for it"),
        AllowedDifference(
            api: "AlterPartitionReassignments", field: "responses.partitions.errorCode", recorded: ["0"], actual: "39",
            reason: "other brokers were there"),
        AllowedDifference(
            api: "SaslHandshake", field: "errorCode", recorded: ["0", "33"], actual: "34",
            reason: "this listener has no logins"
        ),
        AllowedDifference(
            api: "SaslAuthenticate", field: "errorCode", recorded: ["0", "58"], actual: "34",
            reason: "this listener has no logins"),
        AllowedDifference(
            api: "DescribeUserScramCredentials", field: "results", recorded: ["2", "3"], actual: "empty",
            reason: "users had been made there"),
        AllowedDifference(
            recorded: ["0", "62", "63", "66", "67"], actual: "64",
            reason: "delegation tokens; this listener has no logins"),
        AllowedDifference(
            api: "GetTelemetrySubscriptions", field: "requestedMetrics", recorded: ["1"], actual: "empty",
            reason: "a subscription was there"),
        AllowedDifference(
            api: "PushTelemetry", recorded: ["0", "76", "89"], actual: "117", reason: "a subscription was there"),
        AllowedDifference(
            api: "PushTelemetry", recorded: ["0"], actual: "89", reason: "the client waited between two pushes there"),
        invalidAclOperation,
    ]

    private static let invalidAclOperation = AllowedDifference(
        api: "CreateAcls", field: "results.errorCode", recorded: ["-1"], actual: "42",
        reason: "Kafka fails over an operation that no rule can have; ours says so")
    private static let preexistingAcls = AllowedDifference(
        api: "DescribeAcls", field: "resources", recorded: ["3"], actual: "empty", reason: "rules had been made there")

    /// Allowed only in standalone exchanges.
    static let standalone = [
        AllowedDifference(
            api: "DescribeClientQuotas", field: "entries.entity.entityName", recorded: ["null", "a value"],
            reason: "quotas come in an order here; `AdministrationTests` compares them without it"),
        AllowedDifference(
            api: "Produce", field: "responses.partitionResponses.errorCode", recorded: ["0", "19", "49", "120"],
            reason: "the producer had a transaction there"),
        AllowedDifference(
            api: "Fetch", field: "responses.partitions.abortedTransactions", recorded: ["1", "6"], actual: "empty",
            reason: "aborted transactions were there"),
        AllowedDifference(
            api: "OffsetFetch", field: "topics.partitions.errorCode", recorded: ["88"], actual: "0",
            reason: "offsets of an open transaction were there"),
        AllowedDifference(
            api: "OffsetFetch", field: "groups.topics.partitions.errorCode", recorded: ["88"], actual: "0",
            reason: "offsets of an open transaction were there"),
        AllowedDifference(
            api: "OffsetFetch", field: "topics", recorded: ["empty"],
            reason: "an error of the group stands at each partition, too: aiokafka looks at no other"),
        AllowedDifference(
            api: "FindCoordinator", field: "errorCode", recorded: ["15"], actual: "0",
            reason: "Kafka creates the topic of groups and says so later; ours waits for it"),
        AllowedDifference(
            api: "FindCoordinator", field: "coordinators.errorCode", recorded: ["15"], actual: "0",
            reason: "Kafka creates the topic of transactions and says so later; ours waits for it"),
        AllowedDifference(
            api: "ListGroups", field: "groups", recorded: ["1"], actual: "empty", reason: "a share group was there"),
        AllowedDifference(
            api: "ShareGroupHeartbeat", field: "errorMessage", recorded: ["null"], actual: "a value",
            reason: "ours says what is wrong"),
        AllowedDifference(
            api: "ShareGroupDescribe", field: "groups.members.assignment.topicPartitions", recorded: ["empty"],
            actual: "1", reason: "the member had only begun to join there"),
        AllowedDifference(
            api: "AlterShareGroupOffsets", field: "responses.partitions.errorCode", recorded: ["0"], actual: "3",
            reason: "the topics came in another order"),
        AllowedDifference(
            api: "AlterShareGroupOffsets", field: "responses.partitions.errorCode", recorded: ["3"], actual: "0",
            reason: "the topics came in another order"),
        AllowedDifference(
            api: "ShareFetch", field: "responses.partitions.records", recorded: ["no records"], actual: "records",
            reason: "Kafka had read the state of one partition; ours has read all of them"),
        AllowedDifference(
            api: "ShareFetch", field: "responses.partitions.acquiredRecords", recorded: ["empty"], actual: "1",
            reason: "Kafka had read the state of one partition; ours has read all of them"),
        AllowedDifference(
            api: "ShareFetch", field: "errorCode", recorded: ["0", "123"], actual: "122",
            reason: "the member had a session there"),
        AllowedDifference(
            api: "ShareFetch", field: "errorCode", recorded: ["-1"], actual: "0",
            reason: "Kafka fails over an unknown topic; ours says so"),
        AllowedDifference(
            api: "ShareAcknowledge", field: "errorCode", recorded: ["0", "123"], actual: "122",
            reason: "the member had a session there"),
        AllowedDifference(
            api: "DeleteTopics", field: "responses.errorCode", recorded: ["7"], actual: "0",
            reason: "Kafka gives up at once when it is to wait for nothing; ours has done it by then"),
        AllowedDifference(
            api: "Metadata", field: "topics.partitions.errorCode", recorded: ["5"], actual: "0",
            reason: "a broker was down"),
        AllowedDifference(
            api: "IncrementalAlterConfigs", field: "responses.errorCode", recorded: ["42"], actual: "0",
            reason: "Kafka takes a broker's settings on that broker only"),
        AllowedDifference(
            api: "DescribeLogDirs", field: "results.topics", recorded: ["empty"], actual: "1",
            reason: "the partition stood in another folder"),
        AllowedDifference(
            api: "RemoveRaftVoter", field: "errorCode", recorded: ["0"], actual: "127",
            reason: "see the conversations among nodes"),
        AllowedDifference(
            api: "UnregisterController", field: "errorCode", recorded: ["42"], actual: "136",
            reason: "see the conversations among nodes"),
    ]

    /// Allowed in inter-node sessions.
    static let interNode = [
        invalidAclOperation, preexistingAcls,
        AllowedDifference(
            api: "WriteTxnMarkers", recorded: ["0"], actual: "6", reason: "the partition was led by the other node"),
        AllowedDifference(api: "AddPartitionsToTxn", recorded: ["0"], actual: "3", reason: "the topic was there"),
        // A leader never grants a vote, in Kafka or in Martlet.
        AllowedDifference(
            api: "Vote", field: "topics.partitions.voteGranted", recorded: ["true"], actual: "false",
            reason: "the leader that was asked had just given up"),
        AllowedDifference(
            api: "UpdateRaftVoter", field: "errorCode", recorded: ["7"], actual: "127",
            reason: "another change of the voters was under way"),
        AllowedDifference(
            api: "FetchSnapshot", field: "errorCode", recorded: ["-1"], actual: "0",
            reason: "Kafka fails over the snapshot that formatting wrote; ours says that it is none"),
    ]
}

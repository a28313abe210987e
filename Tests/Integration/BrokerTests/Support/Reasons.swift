// Why a response may differ from the recorded one in a field: a coordinator that this broker does not have, a
// state that the test does not create, or an intended difference. Any other difference is a fault.

import KafkaProtocol

struct Reason {
    /// The name of the API; empty for any.
    var api = ""
    /// The whole path of the field; nil for any error code.
    var field: String?
    /// Value in the recorded response.
    var there: Set<String>
    /// Value in this broker's response; nil for any.
    var here: String?
    var why: String

    func covers(_ api: String, _ difference: Difference) -> Bool {
        (self.api.isEmpty || api == self.api) && (field.map { $0 == difference.path } ?? difference.isOfError)
            && there.contains(difference.there) && (here.map { $0 == difference.here } ?? true)
    }

    /// For conversations and single exchanges.
    static let known = [
        Reason(there: ["29", "30", "31", "53"], why: "the client had logged in there, and lacked the right"),
        Reason(
            api: "InitProducerId", there: ["0", "14", "47", "50", "51", "53", "90"], here: "16",
            why: "a transactional id before its coordinator was asked for"),
        Reason(
            api: "AddPartitionsToTxn", there: ["51"], here: "0", why: "ours waits for the end of the last transaction"),
        Reason(api: "EndTxn", there: ["51"], here: "0", why: "the last transaction was still ending there"),
        Reason(api: "TxnOffsetCommit", there: ["0", "25"], here: "22", why: "the group had members there"),
        Reason(api: "TxnOffsetCommit", there: ["25"], here: "69", why: "the group had members there"),
        Reason(api: "WriteTxnMarkers", there: ["0"], here: "6", why: "the partition was led by another node"),
        Reason(api: "WriteTxnMarkers", there: ["0"], here: "3", why: "the topic was there"),
        Reason(
            api: "ListTransactions", field: "transactionStates", there: ["5", "6"], why: "other producers were there"),
        Reason(
            api: "DescribeTransactions", field: "transactionStates.errorCode", there: ["0", "53", "105"], here: "16",
            why: "other producers were there"),
        Reason(
            api: "InitProducerId", there: ["14"], here: "0",
            why: "Kafka was still fetching a block of ids; ours waits for it"),
        Reason(
            api: "Metadata", field: "topics.errorCode", there: ["3"], here: "0",
            why: "Kafka creates the topic and says so later; ours waits for it"),
        Reason(
            api: "AlterPartitionReassignments", field: "responses.partitions.errorCode", there: ["0"], here: "39",
            why: "other brokers were there"),
        Reason(
            api: "SaslHandshake", field: "errorCode", there: ["0", "33"], here: "34", why: "this listener has no logins"
        ),
        Reason(
            api: "SaslAuthenticate", field: "errorCode", there: ["0", "58"], here: "34",
            why: "this listener has no logins"),
        Reason(
            api: "DescribeUserScramCredentials", field: "results", there: ["2", "3"], here: "empty",
            why: "users had been made there"),
        Reason(
            there: ["0", "62", "63", "66", "67"], here: "64", why: "delegation tokens; this listener has no logins"),
        Reason(
            api: "GetTelemetrySubscriptions", field: "requestedMetrics", there: ["1"], here: "empty",
            why: "a subscription was there"),
        Reason(api: "PushTelemetry", there: ["0", "76", "89"], here: "117", why: "a subscription was there"),
        Reason(api: "PushTelemetry", there: ["0"], here: "89", why: "the client waited between two pushes there"),
        wrongOperation,
    ]

    private static let wrongOperation = Reason(
        api: "CreateAcls", field: "results.errorCode", there: ["-1"], here: "42",
        why: "Kafka fails over an operation that no rule can have; ours says so")
    private static let otherRules = Reason(
        api: "DescribeAcls", field: "resources", there: ["3"], here: "empty", why: "rules had been made there")

    /// For single exchanges.
    static let ofSingles = [
        Reason(
            api: "DescribeClientQuotas", field: "entries.entity.entityName", there: ["null", "a value"],
            why: "quotas come in an order here; `AdministrationTests` compares them without it"),
        Reason(
            api: "Produce", field: "responses.partitionResponses.errorCode", there: ["0", "19", "49", "120"],
            why: "the producer had a transaction there"),
        Reason(
            api: "Fetch", field: "responses.partitions.abortedTransactions", there: ["1", "6"], here: "empty",
            why: "aborted transactions were there"),
        Reason(
            api: "OffsetFetch", field: "topics.partitions.errorCode", there: ["88"], here: "0",
            why: "offsets of an open transaction were there"),
        Reason(
            api: "OffsetFetch", field: "groups.topics.partitions.errorCode", there: ["88"], here: "0",
            why: "offsets of an open transaction were there"),
        Reason(
            api: "OffsetFetch", field: "topics", there: ["empty"],
            why: "an error of the group stands at each partition, too: aiokafka looks at no other"),
        Reason(
            api: "FindCoordinator", field: "errorCode", there: ["15"], here: "0",
            why: "Kafka creates the topic of groups and says so later; ours waits for it"),
        Reason(
            api: "FindCoordinator", field: "coordinators.errorCode", there: ["15"], here: "0",
            why: "Kafka creates the topic of transactions and says so later; ours waits for it"),
        Reason(api: "ListGroups", field: "groups", there: ["1"], here: "empty", why: "a share group was there"),
        Reason(
            api: "ShareGroupHeartbeat", field: "errorMessage", there: ["null"], here: "a value",
            why: "ours says what is wrong"),
        Reason(
            api: "ShareGroupDescribe", field: "groups.members.assignment.topicPartitions", there: ["empty"], here: "1",
            why: "the member had only begun to join there"),
        Reason(
            api: "AlterShareGroupOffsets", field: "responses.partitions.errorCode", there: ["0"], here: "3",
            why: "the topics came in another order"),
        Reason(
            api: "AlterShareGroupOffsets", field: "responses.partitions.errorCode", there: ["3"], here: "0",
            why: "the topics came in another order"),
        Reason(
            api: "ShareFetch", field: "responses.partitions.records", there: ["no records"], here: "records",
            why: "Kafka had read the state of one partition; ours has read all of them"),
        Reason(
            api: "ShareFetch", field: "responses.partitions.acquiredRecords", there: ["empty"], here: "1",
            why: "Kafka had read the state of one partition; ours has read all of them"),
        Reason(
            api: "ShareFetch", field: "errorCode", there: ["0", "123"], here: "122",
            why: "the member had a session there"),
        Reason(
            api: "ShareFetch", field: "errorCode", there: ["-1"], here: "0",
            why: "Kafka fails over an unknown topic; ours says so"),
        Reason(
            api: "ShareAcknowledge", field: "errorCode", there: ["0", "123"], here: "122",
            why: "the member had a session there"),
        Reason(
            api: "DeleteTopics", field: "responses.errorCode", there: ["7"], here: "0",
            why: "Kafka gives up at once when it is to wait for nothing; ours has done it by then"),
        Reason(
            api: "Metadata", field: "topics.partitions.errorCode", there: ["5"], here: "0", why: "a broker was down"),
        Reason(
            api: "IncrementalAlterConfigs", field: "responses.errorCode", there: ["42"], here: "0",
            why: "Kafka takes a broker's settings on that broker only"),
        Reason(
            api: "DescribeLogDirs", field: "results.topics", there: ["empty"], here: "1",
            why: "the partition stood in another folder"),
        Reason(
            api: "RemoveRaftVoter", field: "errorCode", there: ["0"], here: "127",
            why: "see the conversations among nodes"),
        Reason(
            api: "UnregisterController", field: "errorCode", there: ["42"], here: "136",
            why: "see the conversations among nodes"),
    ]

    /// For conversations between nodes.
    static let ofNodes = [
        wrongOperation, otherRules,
        Reason(api: "WriteTxnMarkers", there: ["0"], here: "6", why: "the partition was led by the other node"),
        Reason(api: "AddPartitionsToTxn", there: ["0"], here: "3", why: "the topic was there"),
        // A leader grants no vote, in Kafka as in this broker.
        Reason(
            api: "Vote", field: "topics.partitions.voteGranted", there: ["true"], here: "false",
            why: "the leader that was asked had just given up"),
        Reason(
            api: "UpdateRaftVoter", field: "errorCode", there: ["7"], here: "127",
            why: "another change of the voters was under way"),
        Reason(
            api: "FetchSnapshot", field: "errorCode", there: ["-1"], here: "0",
            why: "Kafka fails over the snapshot that formatting wrote; ours says that it is none"),
    ]
}

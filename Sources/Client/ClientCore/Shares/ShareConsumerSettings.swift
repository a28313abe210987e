// The settings of a share group's consumer.

/// Names, limits and timeouts of a member.
package struct ShareConsumerSettings: Sendable {
    package var group: String
    package var topics: [String]
    /// The maximum number of unacknowledged records. Unless `isExact` is set, a response may exceed it to complete a
    /// record batch.
    package var maxRecords = 500
    /// If true, the consumer never has more than `maxRecords` records (KIP-1206). Then it fetches from one broker at a
    /// time.
    package var isExact = false
    /// If true, the consumer fetches as soon as it has capacity for one record; otherwise when half of `maxRecords` is
    /// free.
    package var fetchesEagerly = false
    /// Limit of the record batches in one response.
    package var maxFetchBytes = 50 << 20
    /// The broker responds when it has a record, or after this time.
    package var fetchWait = Duration.milliseconds(500)
    /// How long acknowledgements wait to piggyback on the next fetch.
    package var acknowledgementDelay = Duration.milliseconds(100)
    /// How long the consumer keeps renewing the locks of unacknowledged records. Zero disables renewal.
    package var maxHold = Duration.seconds(3600)
    /// Time in which the coordinator must respond to a heartbeat.
    package var sessionTimeout = Duration.seconds(45)

    package init(group: String, topics: [String]) {
        self.group = group
        self.topics = topics
    }
}

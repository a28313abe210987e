// Settings for `ShareConsumer`.

package struct ShareConsumerSettings: Sendable {
    package var group: String
    package var topics: [String]
    /// The maximum number of unacknowledged records. Unless `usesRecordLimitMode` is set, a response may exceed it to
    /// complete a record batch.
    package var maxRecords = 500
    /// Enables record-limit mode (KIP-1206), in which the consumer never holds more than `maxRecords` records and
    /// fetches from one broker at a time.
    package var usesRecordLimitMode = false
    /// If true, the consumer fetches as soon as it has capacity for one record; otherwise when half of `maxRecords` is
    /// free.
    package var fetchesEagerly = false
    /// The maximum record bytes per response.
    package var maxFetchBytes = 50 << 20
    /// The broker responds when it has a record, or after this time.
    package var fetchWait = Duration.milliseconds(500)
    /// How long acknowledgements wait to piggyback on the next fetch.
    package var acknowledgementDelay = Duration.milliseconds(100)
    /// How long the consumer keeps renewing the locks of unacknowledged records. Zero disables renewal.
    package var maxLockDuration = Duration.seconds(3600)
    /// The timeout for a heartbeat response.
    package var sessionTimeout = Duration.seconds(45)

    package init(group: String, topics: [String]) {
        self.group = group
        self.topics = topics
    }
}

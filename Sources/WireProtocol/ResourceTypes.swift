// Types of resources that only Martlet has (Docs/decisions/0006). DescribeConfigs returns them as configurations.

extension DescribeConfigsRequest {
    package static let martletTypes: ClosedRange<Int8> = 110...127

    /// The open ports of this broker.
    package static let portsType: Int8 = 116
    /// The plan of the balance, which the active controller has.
    package static let balanceType: Int8 = 117
    /// The delayed records of a topic. IncrementalAlterConfigs cancels them.
    package static let delayedType: Int8 = 118
    /// The definitions of AMQP. IncrementalAlterConfigs changes them.
    package static let amqpType: Int8 = 119
    /// The requests that this broker has refused lately.
    package static let rejectionsType: Int8 = 120
    /// The metrics of this broker.
    package static let metricsType: Int8 = 121
    /// What has happened to a group lately.
    package static let groupHistoryType: Int8 = 122
    /// What the records of a share group wait for.
    package static let shareRecordsType: Int8 = 123
    /// The metrics that clients have sent.
    package static let clientMetricsType: Int8 = 124
    /// The connections of this broker.
    package static let connectionsType: Int8 = 125
    /// What has changed in the cluster lately.
    package static let eventsType: Int8 = 126
    /// Where the records of a topic have a text.
    package static let searchType: Int8 = 127
    /// Lists and descriptions in the bucket, for restores.
    package static let bucketType: Int8 = 110
}

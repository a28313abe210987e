// Types of resources that only Martlet has (Docs/decisions/0006). DescribeConfigs returns them as configurations.

extension DescribeConfigsRequest {
    package static let martletTypes: ClosedRange<Int8> = 110...127

    /// The open ports of this broker.
    package static let portsType: Int8 = 116
    /// The balancer's plan, from the active controller.
    package static let balanceType: Int8 = 117
    /// The delayed records of a topic. IncrementalAlterConfigs cancels them.
    package static let delayedType: Int8 = 118
    /// AMQP definitions. IncrementalAlterConfigs changes them.
    package static let amqpType: Int8 = 119
    /// Requests that this broker recently denied.
    package static let rejectionsType: Int8 = 120
    /// The metrics of this broker.
    package static let metricsType: Int8 = 121
    /// A group's recent events.
    package static let groupHistoryType: Int8 = 122
    /// The state of a share group's unfinished records.
    package static let shareRecordsType: Int8 = 123
    /// The metrics that clients have sent.
    package static let clientMetricsType: Int8 = 124
    /// The connections of this broker.
    package static let connectionsType: Int8 = 125
    /// Recent cluster events.
    package static let eventsType: Int8 = 126
    /// A text search of a topic's records.
    package static let searchType: Int8 = 127
    /// Lists and describes the tiered storage bucket's contents, for restores.
    package static let bucketType: Int8 = 110
}

// Broker settings (server.properties), following Kafka 4.4. Each extension of `BrokerKeys` defines one section.

package enum BrokerKeys {
    /// In the order of a DescribeConfigs response.
    static let sections: [[ConfigurationKey]] = [
        clusterSection, listenersSection, logsSection, replicationSection, groupsSection, coordinatorsSection,
        tieringSection, saslSection, securitySection, quotasSection, threadsSection, martletSection,
    ]
}

// A broker's registration, as returned by DescribeCluster.

import Basics

/// A registered broker.
package struct NodeInfo: Hashable, Sendable {
    package var broker: BrokerInfo
    /// Whether the broker is fenced, so that it leads no partition. False if the cluster does not support
    /// DescribeCluster version 2.
    package var isFenced: Bool

    package init(broker: BrokerInfo, isFenced: Bool) {
        self.broker = broker
        self.isFenced = isFenced
    }
}

// Decisions about brokers: heartbeats, fencing and unregistration (KIP-631).
//
// A new broker is fenced. The controller unfences it when it has applied its own registration, and fences it again when
// it asks for that, stops, or sends no heartbeats. So a broker leads only while it is alive and knows the cluster.

package import Basics
package import ClusterImage
package import KafkaProtocol

extension Controller {
    /// Returns the other brokers that are neither fenced nor in controlled shutdown.
    package func activeBrokers(except broker: NodeId) -> [NodeId] {
        image.brokers.values.filter { !$0.isFenced && !$0.isShuttingDown && $0.id != broker }.map(\.id).sorted()
    }

    /// Decides a BrokerHeartbeat. `mayShutDown` says whether all other brokers know the new leaders of the partitions
    /// that this broker led.
    package func processHeartbeat(_ request: BrokerHeartbeatRequest, mayShutDown: Bool) -> Decision<
        BrokerHeartbeatResponse
    > {
        let id = NodeId(request.brokerId)
        guard let broker = image.brokers[id], broker.epoch == request.brokerEpoch else {
            return Decision(reply: BrokerHeartbeatResponse { $0.errorCode = .staleBrokerEpoch })
        }
        let isCaughtUp = request.currentMetadataOffset >= broker.epoch
        var decision = Decision(
            reply: BrokerHeartbeatResponse {
                $0.isCaughtUp = isCaughtUp
                $0.isFenced = broker.isFenced
            })
        if request.wantShutDown {
            // First the leaders move to other brokers. The broker may stop when those know of it.
            decision.records = broker.isShuttingDown ? [] : moveLeaders(from: id)
            decision.reply.shouldShutDown =
                broker.isFenced || (decision.records.isEmpty && (!broker.isShuttingDown || mayShutDown))
            decision.reply.isFenced = decision.reply.shouldShutDown
            if decision.reply.shouldShutDown { decision.records = fence(id) }
        } else if request.wantFence {
            decision.records = fenceWithoutShutdown(id)
            decision.reply.isFenced = true
        } else if broker.isFenced, isCaughtUp {
            decision.records = unfence(id)
            decision.reply.isFenced = false
        }
        decision.records += directoriesOffline(request.offlineLogDirs, of: id)
        decision.records += directoriesCordoned(request.cordonedLogDirs, of: id)
        return decision
    }

    /// Fences a broker without a controlled shutdown.
    package func fenceWithoutShutdown(_ broker: NodeId) -> [VersionedRecord] {
        guard let registered = image.brokers[broker], !registered.isFenced else { return [] }
        return partitionsFenced(from: broker) + [registered.change(version: 0) { $0.fenced = 1 }]
    }

    /// Moves the leaders away from a broker that shuts down. Returns no records if it leads nothing that others can
    /// lead.
    private func moveLeaders(from broker: NodeId) -> [VersionedRecord] {
        guard let registered = image.brokers[broker], !registered.isFenced else { return [] }
        let moved = partitionsMovedFrom(broker)
        guard !moved.isEmpty else { return [] }
        return [registered.change(version: 1) { $0.inControlledShutdown = 1 }] + moved
    }

    /// Decides an UnregisterBroker request.
    package func unregister(_ broker: NodeId) -> Decision<UnregisterBrokerResponse> {
        guard let registered = image.brokers[broker] else {
            return Decision(
                reply: UnregisterBrokerResponse {
                    $0.errorCode = .brokerIdNotRegistered
                    $0.errorMessage = "Broker ID \(broker) is not currently registered"
                })
        }
        let record = UnregisterBrokerRecord {
            $0.brokerId = broker.rawValue
            $0.brokerEpoch = registered.epoch
        }
        return Decision(
            records: partitionsUnregistered(from: broker) + [VersionedRecord(.unregisterBroker(record), version: 0)],
            reply: UnregisterBrokerResponse())
    }
}

// Controller logic for broker heartbeats, fencing and unregistration (KIP-631).
//
// A newly registered broker is fenced. The controller unfences it once it has applied its own registration record, and
// fences it again on request, at shutdown, or when its heartbeats stop. A broker therefore leads partitions only while
// it is alive and has caught up on metadata.

package import Basics
package import ClusterImage
package import KafkaProtocol

extension Controller {
    /// Returns the other brokers that are neither fenced nor in controlled shutdown.
    package func activeBrokers(except broker: NodeId) -> [NodeId] {
        image.brokers.values.filter { !$0.isFenced && !$0.isShuttingDown && $0.id != broker }.map(\.id).sorted()
    }

    /// Handles BrokerHeartbeat. `mayShutDown` tells whether all other brokers know the new leaders of the partitions
    /// that this broker led.
    package func processHeartbeat(_ request: BrokerHeartbeatRequest, mayShutDown: Bool) -> ControllerResult<
        BrokerHeartbeatResponse
    > {
        let id = NodeId(request.brokerId)
        guard let broker = image.brokers[id], broker.epoch == request.brokerEpoch else {
            return ControllerResult(response: BrokerHeartbeatResponse { $0.errorCode = .staleBrokerEpoch })
        }
        let isCaughtUp = request.currentMetadataOffset >= broker.epoch
        var decision = ControllerResult(
            response: BrokerHeartbeatResponse {
                $0.isCaughtUp = isCaughtUp
                $0.isFenced = broker.isFenced
            })
        if request.wantShutDown {
            // Controlled shutdown: move leadership first. The broker may stop once the other brokers have applied that
            // change.
            decision.records = broker.isShuttingDown ? [] : moveLeadership(from: id)
            decision.response.shouldShutDown =
                broker.isFenced || (decision.records.isEmpty && (!broker.isShuttingDown || mayShutDown))
            decision.response.isFenced = decision.response.shouldShutDown
            if decision.response.shouldShutDown { decision.records = fenceAfterShutdown(id) }
        } else if request.wantFence {
            decision.records = fenceWithoutShutdown(id)
            decision.response.isFenced = true
        } else if broker.isFenced, isCaughtUp {
            decision.records = unfence(id)
            decision.response.isFenced = false
        }
        decision.records += handleDirectoriesOffline(request.offlineLogDirs, of: id)
        decision.records += handleDirectoriesCordoned(request.cordonedLogDirs, of: id)
        return decision
    }

    /// Fences a broker without a controlled shutdown.
    package func fenceWithoutShutdown(_ broker: NodeId) -> [VersionedRecord] {
        guard let registered = image.brokers[broker], !registered.isFenced else { return [] }
        return partitionChangesOnFence(from: broker) + [registered.change(version: 0) { $0.fenced = 1 }]
    }

    /// Starts a controlled shutdown by moving leadership off the broker. Returns no records if none of its replicated
    /// partitions needs to change.
    private func moveLeadership(from broker: NodeId) -> [VersionedRecord] {
        guard let registered = image.brokers[broker], !registered.isFenced else { return [] }
        let moved = partitionChangesOnShutdown(broker)
        guard !moved.isEmpty else { return [] }
        return [registered.change(version: 1) { $0.inControlledShutdown = 1 }] + moved
    }

    /// Handles UnregisterBroker.
    package func unregister(_ broker: NodeId) -> ControllerResult<UnregisterBrokerResponse> {
        guard let registered = image.brokers[broker] else {
            return ControllerResult(
                response: UnregisterBrokerResponse {
                    $0.errorCode = .brokerIdNotRegistered
                    $0.errorMessage = "Broker ID \(broker) is not currently registered"
                })
        }
        let record = UnregisterBrokerRecord {
            $0.brokerId = broker.rawValue
            $0.brokerEpoch = registered.epoch
        }
        return ControllerResult(
            records: partitionChangesOnUnregister(from: broker) + [
                VersionedRecord(.unregisterBroker(record), version: 0)
            ],
            response: UnregisterBrokerResponse())
    }
}

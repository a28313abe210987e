// Charges requests to Kafka's client quotas. A request's group stands for the client ID, because RocketMQ's own IDs change
// with every process. Clients cannot be told to back off, so the broker pauses the connection or its pulls.

import Basics
import ClusterImage
import Configuration
import Environment
import Listeners
import MetadataService
import Monitoring
import Quotas
import Remoting
import ReplicaManagement

extension RemotingCall {
    private func isLimited(_ kind: QuotaKind) -> Bool { view.image.quotas.isLimited(kind) }

    private var quotaClient: QuotaClient {
        let group = fields["consumerGroup"] ?? fields["producerGroup"] ?? fields["a"] ?? fields["group"] ?? ""
        return QuotaClient(user: principal.name, clientId: String(group.prefix(255)))
    }

    func chargeSent(_ byteCount: Int) {
        guard isLimited(.produce) else { return }
        throttle(for: frontend.server.quotas.produce.record(Double(byteCount), of: quotaClient, at: session.loop.now))
    }

    func chargeDelivered(_ byteCount: Int) {
        guard isLimited(.fetch) else { return }
        let delay = frontend.server.quotas.fetch.record(Double(byteCount), of: quotaClient, at: session.loop.now)
        guard delay > .zero else { return }
        frontend.counters.throttleTime += delay
        session.pulls.pause(for: delay)
    }

    /// For the requests other than pulls that return messages. Their clients do not wait long.
    func requireFetchQuota() throws(Refusal) {
        guard isLimited(.fetch), frontend.server.quotas.fetch.record(0, of: quotaClient, at: session.loop.now) > .zero
        else { return }
        throw Refusal(.unavailable, reason: "the client has exceeded its fetch quota")
    }

    /// Runs `work`, and charges its time to the request quota, which is a percentage of one thread.
    func chargingTime(of work: () -> Void) {
        guard isLimited(.request) else { return work() }
        let clock = frontend.node.environment.clock
        let start = clock.now
        work()
        let delay = frontend.server.quotas.request.record(
            (clock.now - start) / .seconds(1) * 100, of: quotaClient, at: session.loop.now)
        throttle(for: min(delay, .seconds(frontend.node.configuration[BrokerKeys.quotaWindowSizeSeconds])))
    }

    func throttle(for delay: Duration) {
        guard delay > .zero else { return }
        frontend.counters.throttleTime += delay
        session.connection.mute(for: delay)
    }
}

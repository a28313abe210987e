// What a request counts for the quotas of its client. The response leaves at once with the throttle time, and the connection is muted
// for this time (KIP-219): not every client waits by itself.
//
// Requests that only nodes send count for no quota: a muted connection between brokers would delay other clients.

import Basics
import ClusterImage
import Environment
import Metadata
import Monitoring
import Quotas
import WireProtocol

extension Call {
    private var client: QuotaClient { QuotaClient(user: context.origin.principal.name, clientId: context.clientId ?? "") }

    /// Whether the quota of requests counts the time that this request takes.
    var isTimed: Bool { shard.limited.request && kind != .node && kind != .replication && !addsPartitionsForNode }

    private var addsPartitionsForNode: Bool {
        context.apiKey == .addPartitionsToTxn && version >= AddPartitionsHandler.firstVersionOfNodes
    }

    /// Counts a produce request, and returns for how long its client must send nothing.
    func recordProduce() -> Duration {
        guard shard.limited.produce else { return .zero }
        return shard.server.quotas.produce.record(Double(frameCount), of: client, at: loop.now)
    }

    /// Counts `count` bytes of records for a consumer. If `isRefused`, it must not get them now.
    func recordFetch(_ count: Int) -> (delay: Duration, isRefused: Bool) {
        guard shard.limited.fetch else { return (.zero, false) }
        return shard.server.quotas.fetch.recordOrRefuse(Double(count), of: client, at: loop.now)
    }

    /// Counts `count` bytes of records that a consumer gets in any case, and returns for how long it must send nothing.
    package func recordDelivery(_ count: Int) -> Duration {
        guard shard.limited.fetch else { return .zero }
        return shard.server.quotas.fetch.record(Double(count), of: client, at: loop.now)
    }

    /// Returns how many bytes of records a consumer can get at once without a delay.
    var fetchBytesMax: Int {
        guard shard.limited.fetch, let burst = shard.server.quotas.fetch.burst(of: client) else { return .max }
        return burst < Double(Int32.max) ? Int(burst) : .max
    }

    /// Counts the time that the request took, and returns for how long its client must send nothing.
    func recordTime(_ time: Duration) -> Duration {
        // 100 is all the time of one thread.
        let delay = shard.server.quotas.request.record(time / .seconds(1) * 100, of: client, at: loop.now)
        return min(delay, shard.server.requestDelayMax)
    }

    /// Logs and counts that the client is throttled.
    func recordThrottling(_ delay: Duration) {
        shard.counters.throttled(context.apiKey, for: delay)
        let client = client
        shard.logger.info(
            "quota", "throttled a client",
            [
                ("user", client.user), ("client", client.clientId), ("request", "\(context.apiKey)"),
                ("milliseconds", "\(delay.wholeMilliseconds)"),
            ], atMostEvery: .seconds(60))
    }
}

// The client quotas shared by all event loops of a node. Thread-safe.

package import Basics
package import ClusterImage
import Synchronization

package final class SharedQuotas: Sendable {
    package let produce: SharedQuota
    package let fetch: SharedQuota
    package let request: SharedQuota

    package init(_ window: QuotaWindow) {
        produce = SharedQuota(.produce, window: window)
        fetch = SharedQuota(.fetch, window: window)
        request = SharedQuota(.request, window: window)
    }

    package func setRules(_ rules: QuotaRules) {
        for quota in [produce, fetch, request] { quota.state.withLock { $0.setRules(rules) } }
    }
}

package final class SharedQuota: Sendable {
    fileprivate let state: Mutex<ClientQuota<SampledRate>>

    init(_ kind: QuotaKind, window: QuotaWindow) { state = Mutex(ClientQuota(kind, window: window)) }

    /// See `ClientQuota`.
    package func record(_ amount: Double, of client: QuotaClient, at now: Instant) -> Duration {
        state.withLock { $0.record(amount, of: client, at: now) }
    }

    package func recordOrRefuse(
        _ amount: Double, of client: QuotaClient, at now: Instant
    ) -> (delay: Duration, isRefused: Bool) {
        state.withLock { $0.recordOrRefuse(amount, of: client, at: now) }
    }

    package func burst(of client: QuotaClient) -> Double? { state.withLock { $0.burst(of: client) } }
}

/// Which quota types have at least one limit configured. Event loops check this first, so quotas cost nothing in a
/// cluster that does not use them.
package struct EnabledQuotaKinds: Sendable {
    package let produce: Bool
    package let fetch: Bool
    package let request: Bool

    package init(_ rules: QuotaRules) {
        produce = rules.isLimited(.produce)
        fetch = rules.isLimited(.fetch)
        request = rules.isLimited(.request)
    }
}

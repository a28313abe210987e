// The clients that push metrics to this node (KIP-714), each with its last push. Subscription requests are not tracked
// while there are no subscriptions.
//
// Pushes are stored compressed, as received, and decoded on demand.

package import Basics
package import Bytes
package import ClusterImage
package import KafkaProtocol
package import Records

package struct TelemetryTable: Sendable {
    /// When there are too many clients, the least recently active one is evicted. When the stored pushes are too large
    /// in total, those of the least recently active clients are dropped.
    package struct Limits: Sendable {
        package var clients = 16_384
        /// The total size of all stored pushes.
        package var bytes = 16 << 20

        package init() {}
    }

    /// A client's most recent push.
    package struct Push: Sendable {
        package var time: Timestamp
        package var compression: CompressionType
        package var bytes: ByteSlice

        package init(time: Timestamp, compression: CompressionType, bytes: ByteSlice) {
            self.time = time
            self.compression = compression
            self.bytes = bytes
        }
    }

    /// A client's entry in a listing.
    package struct ListedClient: Sendable {
        package var client: TelemetryClient
        /// The push interval.
        package var interval: Duration
        package var push: Push?
    }

    fileprivate struct Entry: Sendable {
        var client: TelemetryClient
        var subscription: ClientSubscription
        /// The subscriptions revision from which `subscription` was computed.
        var revision: Int
        var subscribedAt: Instant?
        var pushedAt: Instant?
        var usedAt: Instant
        /// Whether the client has fetched its subscription since its last push. The next push may be early, because
        /// clients add jitter to the first one.
        var mayPushEarly = false
        var isTerminating = false
        /// Whether the last push failed with an error that requires the client to refetch its subscription.
        var mayResubscribe = false
        var push: Push?

        var interval: Duration { .milliseconds(subscription.interval) }

        /// Whether the push interval has elapsed since the client's last request.
        func isDue(at now: Instant) -> Bool {
            guard let last = [subscribedAt, pushedAt].compactMap(\.self).max() else { return true }
            return now - last >= interval
        }

        func isExpired(at now: Instant) -> Bool { now - usedAt > max(.seconds(60), interval * 3) }
    }

    private static let sweepInterval: Duration = .seconds(60)

    private let limits: Limits
    private var subscriptions = TelemetrySubscriptions()
    private var revision = 0
    /// The metadata offset at which `subscriptions` was loaded.
    private var knownOffset = Offset.none
    private var entries: [Uuid: Entry] = [:]
    private var byteCount = 0
    private var sweptAt: Instant?

    package init(_ limits: Limits = Limits()) { self.limits = limits }

    /// The clients whose subscription requests at least one metric.
    package var clients: [ListedClient] {
        entries.values.filter { !$0.subscription.metrics.isEmpty }.map {
            ListedClient(client: $0.client, interval: $0.interval, push: $0.push)
        }
    }

    /// Whether any subscription exists. If none does, the telemetry APIs are not advertised, so clients do not poll.
    package mutating func hasSubscriptions(_ image: ClusterImage) -> Bool {
        update(image)
        return !subscriptions.isEmpty
    }

    // MARK: Requests

    /// Handles a GetTelemetrySubscriptions request. `image` is the current metadata.
    package mutating func subscribe(
        _ client: TelemetryClient, image: ClusterImage, maxBytes: Int32, at now: Instant
    ) -> GetTelemetrySubscriptionsResponse {
        update(image)
        var entry = entry(client, at: now)
        guard entry.mayResubscribe || entry.isDue(at: now) else {
            return GetTelemetrySubscriptionsResponse { $0.errorCode = .throttlingQuotaExceeded }
        }
        entry.subscribedAt = now
        entry.mayResubscribe = false
        entry.mayPushEarly = true
        if !subscriptions.isEmpty { upsert(entry, at: now) }
        return GetTelemetrySubscriptionsResponse {
            $0.clientInstanceId = client.instance
            $0.subscriptionId = entry.subscription.id
            // In order of preference: clients choose the first.
            $0.acceptedCompressionTypes = [CompressionType.zstd, .lz4, .gzip, .snappy].map {
                Int8(clamping: $0.rawValue)
            }
            $0.pushIntervalMs = entry.subscription.interval
            $0.telemetryMaxBytes = maxBytes
            $0.deltaTemporality = true
            $0.requestedMetrics = entry.subscription.metrics
        }
    }

    /// Validates a PushTelemetry request before its metrics are decoded, and updates the client's rate limiting state.
    /// The two reserved UUIDs are not valid client instance IDs.
    package mutating func admit(
        _ request: PushTelemetryRequest, of client: TelemetryClient, image: ClusterImage, maxBytes: Int32,
        at now: Instant
    ) -> ErrorCode {
        guard client.instance != .zero, client.instance != .metadataTopic else { return .invalidRequest }
        update(image)
        var entry = entry(client, at: now)
        let code = entry.rejection(of: request, maxBytes: maxBytes, at: now)
        if !code.isError || code == .unknownSubscriptionId || code == .unsupportedCompressionType
            || code == .telemetryTooLarge
        {
            entry.pushedAt = now
            entry.mayPushEarly = false
        }
        entry.mayResubscribe = code == .unknownSubscriptionId || code == .unsupportedCompressionType
        entry.isTerminating = entry.isTerminating || request.terminating
        upsert(entry, at: now)
        return code
    }

    /// Stores a push that was admitted and decoded successfully.
    package mutating func store(_ push: Push, of instance: Uuid) {
        guard var entry = entries[instance] else { return }
        byteCount += push.bytes.count - (entry.push?.bytes.count ?? 0)
        entry.push = push
        entries[instance] = entry
        while byteCount > limits.bytes {
            let oldest = entries.filter { $0.value.push != nil }.min { $0.value.usedAt < $1.value.usedAt }
            guard let oldest else { break }
            byteCount -= oldest.value.push?.bytes.count ?? 0
            entries[oldest.key]?.push = nil
        }
    }

    /// Removes a client, for example when its connection closes.
    package mutating func remove(_ instance: Uuid) {
        byteCount -= entries.removeValue(forKey: instance)?.push?.bytes.count ?? 0
    }

    // MARK: Entries

    private mutating func update(_ image: ClusterImage) {
        // Ignore older images, because event loops receive metadata independently.
        guard image.endOffset > knownOffset else { return }
        knownOffset = image.endOffset
        if subscriptions.update(image) { revision += 1 }
    }

    /// Returns a copy of the client's entry, or a new one; `upsert` stores it. A subscription change resets everything
    /// except the stored push.
    private func entry(_ client: TelemetryClient, at now: Instant) -> Entry {
        let known = entries[client.instance]
        if let known, known.revision == revision { return known }
        return Entry(
            client: client, subscription: subscriptions.subscription(for: client), revision: revision, usedAt: now,
            push: known?.push)
    }

    private mutating func upsert(_ entry: Entry, at now: Instant) {
        sweep(at: now)
        if entries.count >= limits.clients, entries[entry.client.instance] == nil,
            let oldest = entries.min(by: { $0.value.usedAt < $1.value.usedAt })
        {
            remove(oldest.key)
        }
        entries[entry.client.instance] = entry
        entries[entry.client.instance]?.usedAt = now
    }

    /// Removes expired clients, at most once per `sweepInterval`.
    private mutating func sweep(at now: Instant) {
        if let sweptAt, now - sweptAt < TelemetryTable.sweepInterval { return }
        sweptAt = now
        for (instance, entry) in entries where entry.isExpired(at: now) { remove(instance) }
    }
}

extension TelemetryTable.Entry {
    /// Why a push is rejected. The checks are in Kafka's order.
    fileprivate func rejection(of request: PushTelemetryRequest, maxBytes: Int32, at now: Instant) -> ErrorCode {
        if isTerminating { return .invalidRequest }
        guard mayPushEarly || isDue(at: now) || request.terminating else { return .throttlingQuotaExceeded }
        guard request.subscriptionId == subscription.id else { return .unknownSubscriptionId }
        guard CompressionType(rawValue: Int(request.compressionType)) != nil else { return .unsupportedCompressionType }
        return request.metrics.count > Int(maxBytes) ? .telemetryTooLarge : .none
    }
}

// The clients that push metrics to this node, each with its last push. A node without subscriptions remembers nobody.
//
// Pushes are kept as they came, compressed, and read when somebody looks at them.

package import Basics
package import Bytes
package import ClusterImage
package import Records
package import WireProtocol

package struct TelemetryTable: Sendable {
    /// The limits of the table. The client that was silent for longest is removed when there are too many, and loses its push
    /// when all pushes together are too large.
    package struct Limits: Sendable {
        package var clients = 16_384
        /// Of all pushes that are kept.
        package var bytes = 16 << 20

        package init() {}
    }

    /// The last metrics of a client.
    package struct Push: Sendable {
        package var time: Timestamp
        package var compression: CompressionType
        package var bytes: ByteSlice

        package init(time: Timestamp, compression: CompressionType, bytes: ByteSlice) {
            (self.time, self.compression, self.bytes) = (time, compression, bytes)
        }
    }

    /// A client as others see it.
    package struct Listed: Sendable {
        package var client: TelemetryClient
        /// The time between two pushes.
        package var interval: Duration
        package var push: Push?
    }

    fileprivate struct Entry: Sendable {
        var client: TelemetryClient
        var subscription: ClientSubscription
        /// The revision of the subscriptions that `subscription` follows.
        var revision: Int
        var askedAt: Instant?
        var pushedAt: Instant?
        var usedAt: Instant
        /// The client has asked since its last push. Its next one comes early, since clients spread their first pushes.
        var mayPushEarly = false
        var isTerminating = false
        /// The last push was refused in such a way that the client must ask again.
        var mayAskAgain = false
        var push: Push?

        var interval: Duration { .milliseconds(subscription.interval) }

        /// Whether the time between two requests has passed.
        func isDue(at now: Instant) -> Bool {
            guard let last = [askedAt, pushedAt].compactMap(\.self).max() else { return true }
            return now - last >= interval
        }

        func hasEnded(at now: Instant) -> Bool { now - usedAt > max(.seconds(60), interval * 3) }
    }

    private static let sweepInterval: Duration = .seconds(60)

    private let limits: Limits
    private var subscriptions = TelemetrySubscriptions()
    private var revision = 0
    /// The offset of the metadata that `subscriptions` are from.
    private var knownOffset = Offset.none
    private var entries: [Uuid: Entry] = [:]
    private var byteCount = 0
    private var sweptAt: Instant?

    package init(_ limits: Limits = Limits()) { self.limits = limits }

    /// The clients that have pushed, or may do so.
    package var clients: [Listed] {
        entries.values.filter { !$0.subscription.metrics.isEmpty }.map {
            Listed(client: $0.client, interval: $0.interval, push: $0.push)
        }
    }

    /// Whether any client shall push. Without subscriptions the APIs are not announced, so that clients need not ask.
    package mutating func hasSubscriptions(_ image: ClusterImage) -> Bool {
        update(image)
        return !subscriptions.isEmpty
    }

    // MARK: Requests

    /// Tells a client what to push. `image` is the metadata of now.
    package mutating func subscribe(
        _ client: TelemetryClient, _ image: ClusterImage, bytesMax: Int32, at now: Instant
    ) -> GetTelemetrySubscriptionsResponse {
        update(image)
        var entry = entry(client, at: now)
        guard entry.mayAskAgain || entry.isDue(at: now) else {
            return GetTelemetrySubscriptionsResponse { $0.errorCode = .throttlingQuotaExceeded }
        }
        (entry.askedAt, entry.mayAskAgain, entry.mayPushEarly) = (now, false, true)
        if !subscriptions.isEmpty { keep(entry, at: now) }
        return GetTelemetrySubscriptionsResponse {
            $0.clientInstanceId = client.instance
            $0.subscriptionId = entry.subscription.id
            // The first is the one that clients choose.
            $0.acceptedCompressionTypes = [CompressionType.zstd, .lz4, .gzip, .snappy].map { Int8(clamping: $0.rawValue) }
            $0.pushIntervalMs = entry.subscription.interval
            $0.telemetryMaxBytes = bytesMax
            $0.deltaTemporality = true
            $0.requestedMetrics = entry.subscription.metrics
        }
    }

    /// Decides about a push before its metrics are read.
    package mutating func admit(
        _ request: PushTelemetryRequest, of client: TelemetryClient, _ image: ClusterImage, bytesMax: Int32, at now: Instant
    ) -> ErrorCode {
        guard client.instance != .zero, client.instance != .metadataTopic else { return .invalidRequest }
        update(image)
        var entry = entry(client, at: now)
        let code = entry.rejection(of: request, bytesMax: bytesMax, at: now)
        if !code.isError || code == .unknownSubscriptionId || code == .unsupportedCompressionType || code == .telemetryTooLarge {
            (entry.pushedAt, entry.mayPushEarly) = (now, false)
        }
        entry.mayAskAgain = code == .unknownSubscriptionId || code == .unsupportedCompressionType
        entry.isTerminating = entry.isTerminating || request.terminating
        keep(entry, at: now)
        return code
    }

    /// Keeps the metrics of a push that was admitted and could be read.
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

    /// The connection of a client has ended.
    package mutating func remove(_ instance: Uuid) {
        byteCount -= entries.removeValue(forKey: instance)?.push?.bytes.count ?? 0
    }

    // MARK: Entries

    private mutating func update(_ image: ClusterImage) {
        // Each event loop gets new metadata at its own time.
        guard image.endOffset > knownOffset else { return }
        knownOffset = image.endOffset
        if subscriptions.update(image) { revision += 1 }
    }

    /// What is known of the client. A change of the subscriptions lets it begin anew.
    private func entry(_ client: TelemetryClient, at now: Instant) -> Entry {
        let known = entries[client.instance]
        if let known, known.revision == revision { return known }
        return Entry(
            client: client, subscription: subscriptions.subscription(for: client), revision: revision, usedAt: now,
            push: known?.push)
    }

    private mutating func keep(_ entry: Entry, at now: Instant) {
        sweep(at: now)
        if entries.count >= limits.clients, entries[entry.client.instance] == nil,
            let oldest = entries.min(by: { $0.value.usedAt < $1.value.usedAt })
        {
            remove(oldest.key)
        }
        entries[entry.client.instance] = entry
        entries[entry.client.instance]?.usedAt = now
    }

    private mutating func sweep(at now: Instant) {
        if let sweptAt, now - sweptAt < TelemetryTable.sweepInterval { return }
        sweptAt = now
        for (instance, entry) in entries where entry.hasEnded(at: now) { remove(instance) }
    }
}

extension TelemetryTable.Entry {
    /// Why a push is refused, in the order of Kafka.
    fileprivate func rejection(of request: PushTelemetryRequest, bytesMax: Int32, at now: Instant) -> ErrorCode {
        if isTerminating { return .invalidRequest }
        guard mayPushEarly || isDue(at: now) || request.terminating else { return .throttlingQuotaExceeded }
        guard request.subscriptionId == subscription.id else { return .unknownSubscriptionId }
        guard CompressionType(rawValue: Int(request.compressionType)) != nil else { return .unsupportedCompressionType }
        return request.metrics.count > Int(bytesMax) ? .telemetryTooLarge : .none
    }
}

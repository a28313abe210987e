// Tiered storage metrics, under both Martlet and Kafka names. "Bucket" means the object store's bucket.

package import Environment

/// A snapshot of a broker's tiered storage activity.
package struct BucketSample: Sendable {
    /// Totals since startup. A topic's totals are dropped when the topic is deleted.
    package struct Traffic: Sendable {
        package var requests: [BucketRequest.Operation: Int] = [:]
        package var errors: [BucketRequest.Operation: Int] = [:]
        package var bytes: [BucketRequest.Operation: Int] = [:]

        package init() {}
    }

    /// Totals for the partitions that this node leads.
    package struct Sizes: Sendable {
        package var bytes = 0
        package var objects = 0
        /// Sealed segments awaiting upload.
        package var pendingBytes = 0
        package var pendingSegments = 0
        /// Objects awaiting deletion.
        package var pendingDeletionBytes = 0
        package var pendingDeletionObjects = 0
        /// The number of offsets that are neither on disk nor in the bucket.
        package var missing = 0
        /// The number of offsets not uploaded because the leader's copy is damaged.
        package var unreadable = 0
        /// The number of writers from a copy of this cluster whose objects are mixed with this topic's.
        package var foreignWriters = 0
        /// How long the oldest pending upload has been overdue.
        package var lateness = Duration.zero

        package init() {}
    }

    /// By topic. Cluster-wide requests use the empty name.
    package var traffic: [String: Traffic] = [:]
    /// By topic.
    package var sizes: [String: Sizes] = [:]
    package var problems: [(cause: String, remedy: String, age: Duration)] = []
    package var cacheBytes = 0
    package var waitingReads = 0
    /// Topics in the bucket that the cluster metadata lists neither as existing nor as deleted.
    package var unknownTopics = 0

    package init() {}
}

extension NodeSample {
    fileprivate var bucket: BucketSample? { loops.first?.bucket }

    fileprivate func byTopic<Value: MetricValue>(_ read: (BucketSample.Sizes) -> Value) -> [LabeledValue<Value>] {
        (bucket?.sizes ?? [:]).sorted { $0.key < $1.key }.map { LabeledValue($0.key, value: read($0.value)) }
    }
}

private typealias Counts = @Sendable (BucketSample.Traffic) -> [BucketRequest.Operation: Int]

extension MetricTable {
    static let bucket: [Metric] = [
        byOperation("requests", help: "Tiered storage requests.") { $0.requests },
        byOperation("errors", help: "Failed tiered storage requests.") { $0.errors },
        byOperation("bytes", help: "Record bytes written to and read from tiered storage.") { $0.bytes },
        .gauge(
            "martlet_bucket_problem_seconds", by: "cause", "remedy",
            help: "How long a tiered storage problem has lasted on this broker."
        ) {
            ($0.bucket?.problems ?? []).map { LabeledValue($0.cause, $0.remedy, value: $0.age) }
        },
        .gauge(
            "martlet_bucket_size_bytes", by: "topic",
            help: "Bytes in tiered storage for partitions led by this node."
        ) {
            $0.byTopic(\.bytes)
        },
        .gauge(
            "martlet_bucket_pending_bytes", by: "topic", help: "Bytes in sealed segments awaiting upload."
        ) {
            $0.byTopic(\.pendingBytes)
        },
        .gauge(
            "martlet_bucket_lateness_seconds", by: "topic",
            help: "How long the oldest pending upload has been overdue (beyond martlet.remote.roll.ms)."
        ) { $0.byTopic(\.lateness) },
        .gauge(
            "martlet_bucket_unreadable_records", by: "topic",
            help: "Offsets that are not uploaded because the leader's copy is damaged."
        ) {
            $0.byTopic(\.unreadable)
        },
        .gauge(
            "martlet_bucket_foreign_writers", by: "topic",
            help: "Writers from a copy of this cluster whose objects are being ignored."
        ) {
            $0.byTopic(\.foreignWriters)
        },
        .gauge(
            "martlet_bucket_missing_records", by: "topic",
            help: "Offsets missing from both local disk and tiered storage."
        ) {
            $0.byTopic(\.missing)
        },
        .gauge("martlet_bucket_cache_bytes", help: "Disk space used by the tiered storage read cache.") {
            $0.bucket?.cacheBytes
        },
        .gauge("martlet_bucket_waiting_reads", help: "Reads waiting for a download from tiered storage.") {
            $0.bucket?.waitingReads
        },
        .gauge(
            "martlet_bucket_unknown_topics",
            help: "Topics in the bucket that do not exist in the cluster and are not recorded as deleted."
        ) {
            $0.bucket?.unknownTopics
        },
    ]

    private static func byOperation(_ name: String, help: String, read: @escaping Counts) -> Metric {
        .counter("martlet_bucket_\(name)_total", by: "operation", help: help) { sample in
            guard let all = sample.bucket?.traffic.values else { return [LabeledValue<Int>]() }
            return BucketRequest.Operation.allCases.map { operation in
                LabeledValue(operation.rawValue, value: all.reduce(0) { $0 + (read($1)[operation] ?? 0) })
            }
        }
    }
}

extension KafkaMetricTable {
    static let bucket: [Metric] = [
        counter("copyrequests", operation: .write, help: "Tiered storage write requests.") { $0.requests },
        counter("copyerrors", operation: .write, help: "Failed tiered storage write requests.") { $0.errors },
        counter("copybytes", operation: .write, help: "Record bytes uploaded to tiered storage.") { $0.bytes },
        counter("fetchrequests", operation: .read, help: "Tiered storage read requests.") { $0.requests },
        counter("fetcherrors", operation: .read, help: "Failed tiered storage read requests.") { $0.errors },
        counter("fetchbytes", operation: .read, help: "Record bytes read from tiered storage.") { $0.bytes },
        counter("deleterequests", operation: .delete, help: "Tiered storage delete requests.") { $0.requests },
        counter("deleteerrors", operation: .delete, help: "Failed tiered storage delete requests.") { $0.errors },
        gauge("copylagbytes", help: "Bytes in sealed segments awaiting upload.") { $0.pendingBytes },
        gauge("copylagsegments", help: "Sealed segments awaiting upload.") { $0.pendingSegments },
        gauge("deletelagbytes", help: "Bytes in objects awaiting deletion.") { $0.pendingDeletionBytes },
        gauge("deletelagsegments", help: "Objects awaiting deletion.") { $0.pendingDeletionObjects },
        gauge("logsizebytes", help: "Bytes in tiered storage.") { $0.bytes },
        gauge("logmetadatacount", help: "Data objects in tiered storage.") { $0.objects },
    ]

    private static func counter(
        _ name: String, operation: BucketRequest.Operation, help: String, read: @escaping Counts
    )
        -> Metric
    {
        .counter("kafka_server_brokertopicmetrics_remote\(name)_total", by: "topic", help: help) { sample in
            let topics = (sample.bucket?.traffic ?? [:]).filter { !$0.key.isEmpty }.sorted { $0.key < $1.key }
            return topics.map { LabeledValue($0.key, value: read($0.value)[operation] ?? 0) }
        }
    }

    private static func gauge(_ name: String, help: String, read: @escaping @Sendable (BucketSample.Sizes) -> Int)
        -> Metric
    {
        .gauge("kafka_server_brokertopicmetrics_remote\(name)", by: "topic", help: help) { $0.byTopic(read) }
    }
}

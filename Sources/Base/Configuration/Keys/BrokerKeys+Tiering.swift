// Broker settings for tiered storage: Kafka's, those of Aiven's S3 plugin, and Martlet's own.

extension BrokerKeys {
    static let remoteLogStorageManagerClassName = Setting<String?>(
        "remote.log.storage.manager.class.name", support: .notApplicable,
        summary: "The remote storage manager class, which stores segments.")
    static let remoteLogStorageManagerClassPath = Setting<String?>(
        "remote.log.storage.manager.class.path", support: .notApplicable,
        summary: "The class path of the remote storage manager.")
    static let remoteLogStorageManagerImplPrefix = Setting<String>(
        "remote.log.storage.manager.impl.prefix", default: "rsm.config.", support: .notApplicable,
        summary: "The prefix of settings passed to the remote storage manager.")
    static let remoteLogMetadataManagerClassName = Setting<String>(
        "remote.log.metadata.manager.class.name",
        default: "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager",
        support: .notApplicable, summary: "The remote log metadata manager class, which tracks remote segments.")
    static let remoteLogMetadataManagerClassPath = Setting<String?>(
        "remote.log.metadata.manager.class.path", support: .notApplicable,
        summary: "The class path of the remote log metadata manager.")
    static let remoteLogMetadataManagerImplPrefix = Setting<String>(
        "remote.log.metadata.manager.impl.prefix", default: "rlmm.config.", support: .notApplicable,
        summary: "The prefix of settings passed to the remote log metadata manager.")
    static let remoteLogMetadataManagerListenerName = Setting<String?>(
        "remote.log.metadata.manager.listener.name", support: .notApplicable,
        summary: "The listener used by the remote log metadata manager.")
    static let remoteLogMetadataCustomMetadataMaxBytes = Setting<Int>(
        "remote.log.metadata.custom.metadata.max.bytes", default: "128", range: .atLeast(0), support: .notApplicable,
        summary: "The maximum size of the custom metadata that a plugin can attach to a segment.")
    static let remoteLogIndexFileCacheTotalSizeBytes = Setting<Int>(
        "remote.log.index.file.cache.total.size.bytes", kind: .long, default: "1073741824", range: .atLeast(1),
        mode: .clusterWide, support: .notApplicable,
        summary: "The disk space for caching remote segment indexes.")
    static let remoteLogIndexFileCacheTtlMs = Setting<Int>(
        "remote.log.index.file.cache.ttl.ms", kind: .long, default: "900000", range: .atLeast(-1),
        support: .notApplicable, summary: "How long an unused remote segment index is cached.")
    static let remoteLogManagerThreadPoolSize = Setting<Int>(
        "remote.log.manager.thread.pool.size", default: "2", range: .atLeast(1), support: .notApplicable,
        summary: "The former name of remote.log.manager.follower.thread.pool.size.")
    static let remoteLogManagerCopierThreadPoolSize = Setting<Int>(
        "remote.log.manager.copier.thread.pool.size", default: "10", range: .atLeast(1), mode: .clusterWide,
        support: .notApplicable, summary: "The number of threads that upload segments.")
    static let remoteLogManagerExpirationThreadPoolSize = Setting<Int>(
        "remote.log.manager.expiration.thread.pool.size", default: "10", range: .atLeast(1), mode: .clusterWide,
        support: .notApplicable, summary: "The number of threads that delete expired remote segments.")
    static let remoteLogManagerFollowerThreadPoolSize = Setting<Int>(
        "remote.log.manager.follower.thread.pool.size", default: "2", range: .atLeast(1), mode: .clusterWide,
        support: .notApplicable, summary: "The number of threads that track uploaded offsets for followers.")
    static let remoteLogManagerTaskIntervalMs = Setting<Int>(
        "remote.log.manager.task.interval.ms", kind: .long, default: "30000", range: .atLeast(1),
        support: .notApplicable, summary: "How often the broker checks for segments to upload.")
    package static let remoteLogManagerTaskRetryBackoffMs = Setting<Int>(
        "remote.log.manager.task.retry.backoff.ms", kind: .long, default: "500", range: .atLeast(1),
        summary: "The initial backoff before retrying a failed tiered storage request. It doubles with each retry.")
    package static let remoteLogManagerTaskRetryBackoffMaxMs = Setting<Int>(
        "remote.log.manager.task.retry.backoff.max.ms", kind: .long, default: "30000", range: .atLeast(1),
        summary: "The maximum backoff before retrying a failed tiered storage request.")
    static let remoteLogManagerTaskRetryJitter = Setting<Double>(
        "remote.log.manager.task.retry.jitter", default: "0.2", range: .between(0, 0.5), support: .notApplicable,
        summary: "The random jitter applied to the tiered storage retry backoff.")
    package static let remoteLogManagerCopyMaxBytesPerSecond = Setting<Int>(
        "remote.log.manager.copy.max.bytes.per.second", kind: .long, default: "9223372036854775807", range: .atLeast(1),
        mode: .clusterWide, summary: "The maximum bytes per second that this broker uploads to tiered storage.")
    static let remoteLogManagerCopyQuotaWindowNum = Setting<Int>(
        "remote.log.manager.copy.quota.window.num", default: "11", range: .atLeast(1), support: .notApplicable,
        summary: "The number of samples retained for the tiered storage upload quota.")
    static let remoteLogManagerCopyQuotaWindowSizeSeconds = Setting<Int>(
        "remote.log.manager.copy.quota.window.size.seconds", default: "1", range: .atLeast(1), support: .notApplicable,
        summary: "The duration of each sample for the tiered storage upload quota.")
    package static let remoteLogManagerFetchMaxBytesPerSecond = Setting<Int>(
        "remote.log.manager.fetch.max.bytes.per.second", kind: .long, default: "9223372036854775807",
        range: .atLeast(1), mode: .clusterWide,
        summary: "The maximum bytes per second that this broker reads from tiered storage.")
    static let remoteLogManagerFetchQuotaWindowNum = Setting<Int>(
        "remote.log.manager.fetch.quota.window.num", default: "11", range: .atLeast(1), support: .notApplicable,
        summary: "The number of samples retained for the tiered storage read quota.")
    static let remoteLogManagerFetchQuotaWindowSizeSeconds = Setting<Int>(
        "remote.log.manager.fetch.quota.window.size.seconds", default: "1", range: .atLeast(1), support: .notApplicable,
        summary: "The duration of each sample for the tiered storage read quota.")
    static let remoteLogReaderThreads = Setting<Int>(
        "remote.log.reader.threads", default: "10", range: .atLeast(1), mode: .clusterWide, support: .notApplicable,
        summary: "The number of threads that read from tiered storage.")
    static let remoteLogReaderMaxPendingTasks = Setting<Int>(
        "remote.log.reader.max.pending.tasks", default: "100", range: .atLeast(1), support: .notApplicable,
        summary: "The maximum number of queued tiered storage reads.")
    static let remoteFetchMaxWaitMs = Setting<Int>(
        "remote.fetch.max.wait.ms", default: "500", range: .atLeast(1), mode: .clusterWide, support: .notApplicable,
        summary: "The maximum time that a fetch waits for tiered storage.")
    package static let remoteListOffsetsRequestTimeoutMs = Setting<Int>(
        "remote.list.offsets.request.timeout.ms", kind: .long, default: "30000", range: .atLeast(1), mode: .clusterWide,
        summary: "The timeout for looking up an offset by timestamp in tiered storage.")
    package static let rsmConfigStorageS3BucketName = Setting<String?>(
        "rsm.config.storage.s3.bucket.name",
        summary: "The name of the S3 bucket for tiered storage.")
    package static let rsmConfigStorageS3Region = Setting<String?>(
        "rsm.config.storage.s3.region",
        summary: "The bucket's region. Defaults to AWS_REGION, or us-east-1 if that is not set.")
    package static let rsmConfigStorageS3EndpointUrl = Setting<String?>(
        "rsm.config.storage.s3.endpoint.url",
        summary: "The S3 endpoint, as https://HOST:PORT. Defaults to the region's Amazon S3 endpoint.")
    package static let rsmConfigStorageS3PathStyleAccessEnabled = Setting<Bool?>(
        "rsm.config.storage.s3.path.style.access.enabled",
        summary: """
            Whether the bucket name goes in the URL path instead of the host name. Defaults to true if an \
            endpoint is set.
            """)
    package static let rsmConfigStorageAwsAccessKeyId = Setting<String?>(
        "rsm.config.storage.aws.access.key.id", kind: .password,
        summary: "The S3 access key ID. Not needed if credentials come from another source.")
    package static let rsmConfigStorageAwsSecretAccessKey = Setting<String?>(
        "rsm.config.storage.aws.secret.access.key", kind: .password,
        summary: "The S3 secret access key.")
    package static let rsmConfigKeyPrefix = Setting<String>(
        "rsm.config.key.prefix", default: "",
        summary: "The prefix for all object keys in the bucket.")
    package static let remoteCaFile = Setting<String?>(
        "martlet.remote.ca.file",
        summary: """
            PEM certificates to trust for S3, in addition to the system's certificate directory. Default: \
            AWS_CA_BUNDLE.
            """)
    package static let remoteCredentials = Setting<String>(
        "martlet.remote.credentials", default: "auto", range: .oneOf(["auto", "container", "instance"]),
        summary: """
            The source of S3 credentials: auto (settings, environment variables, a web identity or the shared \
            credentials file), or the IAM role of the container or instance.
            """)
    package static let remoteRollMs = Setting<Int>(
        "martlet.remote.roll.ms", kind: .long, default: "3600000", range: .between(100, 31_536_000_000),
        mode: .clusterWide, summary: "The maximum age that a record reaches before it is uploaded to tiered storage.")
    package static let remoteCacheBytes = Setting<Int>(
        "martlet.remote.cache.bytes", kind: .long, default: "536870912", range: .atLeast(1), mode: .clusterWide,
        summary: "The disk space for caching records read from tiered storage.")
    package static let remotePieceBytes = Setting<Int>(
        "martlet.remote.piece.bytes", default: "8388608", range: .between(100, 67_108_864),
        summary:
            "The size of the chunks in which objects are read from tiered storage. Applies to newly uploaded objects.")
    package static let remotePurgeDelayMs = Setting<Int>(
        "martlet.remote.purge.delay.ms", kind: .long, default: "86400000", range: .between(0, 31_536_000_000),
        mode: .clusterWide, summary: "How long a deleted topic remains in tiered storage and can be restored.")
    package static let remoteOwner = Setting<[String]>(
        "martlet.remote.owner", default: "", mode: .clusterWide,
        summary: """
            Tokens that identify this cluster as the owner of the objects stored under its ID. Managed by the \
            brokers.
            """)
    package static let remoteFirstProducerId = Setting<Int>(
        "martlet.remote.first.producer.id", kind: .long, default: "0", range: .between(0, 4_000_000_000_000_000_000),
        mode: .clusterWide, summary: "The lowest ID assigned to new producers. Set automatically by a restore.")

    static let tieringSection: [ConfigurationKey] = [
        remoteLogStorageManagerClassName.key, remoteLogStorageManagerClassPath.key,
        remoteLogStorageManagerImplPrefix.key, remoteLogMetadataManagerClassName.key,
        remoteLogMetadataManagerClassPath.key, remoteLogMetadataManagerImplPrefix.key,
        remoteLogMetadataManagerListenerName.key, remoteLogMetadataCustomMetadataMaxBytes.key,
        remoteLogIndexFileCacheTotalSizeBytes.key, remoteLogIndexFileCacheTtlMs.key, remoteLogManagerThreadPoolSize.key,
        remoteLogManagerCopierThreadPoolSize.key, remoteLogManagerExpirationThreadPoolSize.key,
        remoteLogManagerFollowerThreadPoolSize.key, remoteLogManagerTaskIntervalMs.key,
        remoteLogManagerTaskRetryBackoffMs.key, remoteLogManagerTaskRetryBackoffMaxMs.key,
        remoteLogManagerTaskRetryJitter.key, remoteLogManagerCopyMaxBytesPerSecond.key,
        remoteLogManagerCopyQuotaWindowNum.key, remoteLogManagerCopyQuotaWindowSizeSeconds.key,
        remoteLogManagerFetchMaxBytesPerSecond.key, remoteLogManagerFetchQuotaWindowNum.key,
        remoteLogManagerFetchQuotaWindowSizeSeconds.key, remoteLogReaderThreads.key, remoteLogReaderMaxPendingTasks.key,
        remoteFetchMaxWaitMs.key, remoteListOffsetsRequestTimeoutMs.key, rsmConfigStorageS3BucketName.key,
        rsmConfigStorageS3Region.key, rsmConfigStorageS3EndpointUrl.key, rsmConfigStorageS3PathStyleAccessEnabled.key,
        rsmConfigStorageAwsAccessKeyId.key, rsmConfigStorageAwsSecretAccessKey.key, rsmConfigKeyPrefix.key,
        remoteCaFile.key, remoteCredentials.key, remoteRollMs.key, remoteCacheBytes.key, remotePieceBytes.key,
        remotePurgeDelayMs.key, remoteOwner.key, remoteFirstProducerId.key,
    ]
}

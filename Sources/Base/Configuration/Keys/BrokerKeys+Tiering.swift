// Broker settings for tiered storage: Kafka's, those of Aiven's S3 plugin, and Martlet's own.

extension BrokerKeys {
    static let remoteLogStorageManagerClassName = Setting<String?>(
        "remote.log.storage.manager.class.name", support: .notApplicable,
        summary: "The class that stores segments.")
    static let remoteLogStorageManagerClassPath = Setting<String?>(
        "remote.log.storage.manager.class.path", support: .notApplicable,
        summary: "Where the class for remote storage is found.")
    static let remoteLogStorageManagerImplPrefix = Setting<String>(
        "remote.log.storage.manager.impl.prefix", default: "rsm.config.", support: .notApplicable,
        summary: "How the keys of the class for remote storage begin.")
    static let remoteLogMetadataManagerClassName = Setting<String>(
        "remote.log.metadata.manager.class.name",
        default: "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager",
        support: .notApplicable, summary: "The class that keeps the list of remote segments.")
    static let remoteLogMetadataManagerClassPath = Setting<String?>(
        "remote.log.metadata.manager.class.path", support: .notApplicable,
        summary: "Where the class for the metadata of remote storage is found.")
    static let remoteLogMetadataManagerImplPrefix = Setting<String>(
        "remote.log.metadata.manager.impl.prefix", default: "rlmm.config.", support: .notApplicable,
        summary: "How the keys of the class for the metadata of remote storage begin.")
    static let remoteLogMetadataManagerListenerName = Setting<String?>(
        "remote.log.metadata.manager.listener.name", support: .notApplicable,
        summary: "The listener that the class for the metadata of remote storage uses.")
    static let remoteLogMetadataCustomMetadataMaxBytes = Setting<Int>(
        "remote.log.metadata.custom.metadata.max.bytes", default: "128", range: .atLeast(0), support: .notApplicable,
        summary: "The most bytes that a class may add to the entry of a segment.")
    static let remoteLogIndexFileCacheTotalSizeBytes = Setting<Int>(
        "remote.log.index.file.cache.total.size.bytes", kind: .long, default: "1073741824", range: .atLeast(1),
        mode: .clusterWide, support: .notApplicable,
        summary: "Disk space for indexes of remote segments.")
    static let remoteLogIndexFileCacheTtlMs = Setting<Int>(
        "remote.log.index.file.cache.ttl.ms", kind: .long, default: "900000", range: .atLeast(-1),
        support: .notApplicable, summary: "How long an unused index of a remote segment is kept.")
    static let remoteLogManagerThreadPoolSize = Setting<Int>(
        "remote.log.manager.thread.pool.size", default: "2", range: .atLeast(1), support: .notApplicable,
        summary: "The former name of remote.log.manager.follower.thread.pool.size.")
    static let remoteLogManagerCopierThreadPoolSize = Setting<Int>(
        "remote.log.manager.copier.thread.pool.size", default: "10", range: .atLeast(1), mode: .clusterWide,
        support: .notApplicable, summary: "Threads that copy segments.")
    static let remoteLogManagerExpirationThreadPoolSize = Setting<Int>(
        "remote.log.manager.expiration.thread.pool.size", default: "10", range: .atLeast(1), mode: .clusterWide,
        support: .notApplicable, summary: "Threads that delete old remote segments.")
    static let remoteLogManagerFollowerThreadPoolSize = Setting<Int>(
        "remote.log.manager.follower.thread.pool.size", default: "2", range: .atLeast(1), mode: .clusterWide,
        support: .notApplicable, summary: "Threads that keep followers informed.")
    static let remoteLogManagerTaskIntervalMs = Setting<Int>(
        "remote.log.manager.task.interval.ms", kind: .long, default: "30000", range: .atLeast(1),
        support: .notApplicable, summary: "The interval of the search for segments to copy.")
    package static let remoteLogManagerTaskRetryBackoffMs = Setting<Int>(
        "remote.log.manager.task.retry.backoff.ms", kind: .long, default: "500", range: .atLeast(1),
        summary: "The wait before a failed request to the bucket is tried again; it doubles each time.")
    package static let remoteLogManagerTaskRetryBackoffMaxMs = Setting<Int>(
        "remote.log.manager.task.retry.backoff.max.ms", kind: .long, default: "30000", range: .atLeast(1),
        summary: "The longest wait before a failed request to the bucket is tried again.")
    static let remoteLogManagerTaskRetryJitter = Setting<Double>(
        "remote.log.manager.task.retry.jitter", default: "0.2", range: .between(0, 0.5), support: .notApplicable,
        summary: "The random part of the wait before a failed copy to remote storage is tried again.")
    package static let remoteLogManagerCopyMaxBytesPerSecond = Setting<Int>(
        "remote.log.manager.copy.max.bytes.per.second", kind: .long, default: "9223372036854775807", range: .atLeast(1),
        mode: .clusterWide, summary: "Limit of the bytes per second that this broker uploads.")
    static let remoteLogManagerCopyQuotaWindowNum = Setting<Int>(
        "remote.log.manager.copy.quota.window.num", default: "11", range: .atLeast(1), support: .notApplicable,
        summary: "Samples of the quota for copies to remote storage.")
    static let remoteLogManagerCopyQuotaWindowSizeSeconds = Setting<Int>(
        "remote.log.manager.copy.quota.window.size.seconds", default: "1", range: .atLeast(1), support: .notApplicable,
        summary: "The length of a sample of the quota for copies to remote storage.")
    package static let remoteLogManagerFetchMaxBytesPerSecond = Setting<Int>(
        "remote.log.manager.fetch.max.bytes.per.second", kind: .long, default: "9223372036854775807",
        range: .atLeast(1), mode: .clusterWide,
        summary: "Limit of the bytes per second that this broker reads from the bucket.")
    static let remoteLogManagerFetchQuotaWindowNum = Setting<Int>(
        "remote.log.manager.fetch.quota.window.num", default: "11", range: .atLeast(1), support: .notApplicable,
        summary: "Samples of the quota for reads from remote storage.")
    static let remoteLogManagerFetchQuotaWindowSizeSeconds = Setting<Int>(
        "remote.log.manager.fetch.quota.window.size.seconds", default: "1", range: .atLeast(1), support: .notApplicable,
        summary: "The length of a sample of the quota for reads from remote storage.")
    static let remoteLogReaderThreads = Setting<Int>(
        "remote.log.reader.threads", default: "10", range: .atLeast(1), mode: .clusterWide, support: .notApplicable,
        summary: "Threads that read from remote storage.")
    static let remoteLogReaderMaxPendingTasks = Setting<Int>(
        "remote.log.reader.max.pending.tasks", default: "100", range: .atLeast(1), support: .notApplicable,
        summary: "Reads from remote storage that may wait for a thread.")
    static let remoteFetchMaxWaitMs = Setting<Int>(
        "remote.fetch.max.wait.ms", default: "500", range: .atLeast(1), mode: .clusterWide, support: .notApplicable,
        summary: "How long a fetch waits for remote storage.")
    package static let remoteListOffsetsRequestTimeoutMs = Setting<Int>(
        "remote.list.offsets.request.timeout.ms", kind: .long, default: "30000", range: .atLeast(1), mode: .clusterWide,
        summary: "How long a search by time waits for the bucket.")
    package static let rsmConfigStorageS3BucketName = Setting<String?>(
        "rsm.config.storage.s3.bucket.name",
        summary: "The name of the bucket.")
    package static let rsmConfigStorageS3Region = Setting<String?>(
        "rsm.config.storage.s3.region",
        summary: "The region of the bucket; AWS_REGION or us-east-1 if not set.")
    package static let rsmConfigStorageS3EndpointUrl = Setting<String?>(
        "rsm.config.storage.s3.endpoint.url",
        summary: "The address of the store, https://HOST:PORT; that of Amazon S3 in the region if not set.")
    package static let rsmConfigStorageS3PathStyleAccessEnabled = Setting<Bool?>(
        "rsm.config.storage.s3.path.style.access.enabled",
        summary: """
            Whether the name of the bucket is in the path, and not in the host name; by default so with an endpoint.
            """)
    package static let rsmConfigStorageAwsAccessKeyId = Setting<String?>(
        "rsm.config.storage.aws.access.key.id", kind: .password,
        summary: "The key for the bucket, if it comes from no other source.")
    package static let rsmConfigStorageAwsSecretAccessKey = Setting<String?>(
        "rsm.config.storage.aws.secret.access.key", kind: .password,
        summary: "The secret of that key.")
    package static let rsmConfigKeyPrefix = Setting<String>(
        "rsm.config.key.prefix", default: "",
        summary: "How the names of all objects begin.")
    package static let remoteCaFile = Setting<String?>(
        "martlet.remote.ca.file",
        summary: """
            PEM certificates to trust for the store, in addition to the system's certificate directory. Default: \
            AWS_CA_BUNDLE.
            """)
    package static let remoteCredentials = Setting<String>(
        "martlet.remote.credentials", default: "auto", range: .oneOf(["auto", "container", "instance"]),
        summary: """
            The source of the key: auto for the settings, the environment, a web identity or the shared file; or the \
            role of the container or instance.
            """)
    package static let remoteRollMs = Setting<Int>(
        "martlet.remote.roll.ms", kind: .long, default: "3600000", range: .between(100, 31_536_000_000),
        mode: .clusterWide, summary: "The age at which a record is in the bucket at the latest.")
    package static let remoteCacheBytes = Setting<Int>(
        "martlet.remote.cache.bytes", kind: .long, default: "536870912", range: .atLeast(1), mode: .clusterWide,
        summary: "Disk space for records that were read from the bucket.")
    package static let remotePieceBytes = Setting<Int>(
        "martlet.remote.piece.bytes", default: "8388608", range: .between(100, 67_108_864),
        summary: "The size of the parts in which new objects are read.")
    package static let remotePurgeDelayMs = Setting<Int>(
        "martlet.remote.purge.delay.ms", kind: .long, default: "86400000", range: .between(0, 31_536_000_000),
        mode: .clusterWide, summary: "For how long a deleted topic stays in the bucket, and can be restored.")
    package static let remoteOwner = Setting<[String]>(
        "martlet.remote.owner", default: "", mode: .clusterWide,
        summary: "The words by which this cluster knows that the objects under its id are its own. Brokers keep it.")
    package static let remoteFirstProducerId = Setting<Int>(
        "martlet.remote.first.producer.id", kind: .long, default: "0", range: .between(0, 4_000_000_000_000_000_000),
        mode: .clusterWide, summary: "The least id of a new producer. A restore sets it.")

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

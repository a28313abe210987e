// Tiered storage broker settings: Kafka's, those of Aiven's S3 plugin, and Martlet's own. See `KeyTable` for the column
// format.

let remoteStorageKeys = """
    # Remote storage; remote.log.storage.system.enable switches it on
    remote.log.storage.manager.class.name | ~string | | | r | pointless | The class that stores segments.
    remote.log.storage.manager.class.path | ~string | | | r | pointless | Where the class for remote storage is found.
    remote.log.storage.manager.impl.prefix | string | rsm.config. | | r | pointless | How the keys of the class for remote storage begin.
    remote.log.metadata.manager.class.name | string | org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager | | r | pointless | The class that keeps the list of remote segments.
    remote.log.metadata.manager.class.path | ~string | | | r | pointless | Where the class for the metadata of remote storage is found.
    remote.log.metadata.manager.impl.prefix | string | rlmm.config. | | r | pointless | How the keys of the class for the metadata of remote storage begin.
    remote.log.metadata.manager.listener.name | ~string | | | r | pointless | The listener that the class for the metadata of remote storage uses.
    remote.log.metadata.custom.metadata.max.bytes | int | 128 | 0.. | r | pointless | The most bytes that a class may add to the entry of a segment.
    remote.log.index.file.cache.total.size.bytes | long | 1073741824 | 1.. | c | pointless | Disk space for indexes of remote segments.
    remote.log.index.file.cache.ttl.ms | long | 900000 | -1.. | r | pointless | How long an unused index of a remote segment is kept.
    remote.log.manager.thread.pool.size | int | 2 | 1.. | r | pointless | The former name of remote.log.manager.follower.thread.pool.size.
    remote.log.manager.copier.thread.pool.size | int | 10 | 1.. | c | pointless | Threads that copy segments.
    remote.log.manager.expiration.thread.pool.size | int | 10 | 1.. | c | pointless | Threads that delete old remote segments.
    remote.log.manager.follower.thread.pool.size | int | 2 | 1.. | c | pointless | Threads that keep followers informed.
    remote.log.manager.task.interval.ms | long | 30000 | 1.. | r | pointless | The interval of the search for segments to copy.
    remote.log.manager.task.retry.backoff.ms | long | 500 | 1.. | r | works | The wait before a failed request to the bucket is tried again; it doubles each time.
    remote.log.manager.task.retry.backoff.max.ms | long | 30000 | 1.. | r | works | The longest wait before a failed request to the bucket is tried again.
    remote.log.manager.task.retry.jitter | double | 0.2 | 0..0.5 | r | pointless | The random part of the wait before a failed copy to remote storage is tried again.
    remote.log.manager.copy.max.bytes.per.second | long | 9223372036854775807 | 1.. | c | works | Limit of the bytes per second that this broker uploads.
    remote.log.manager.copy.quota.window.num | int | 11 | 1.. | r | pointless | Samples of the quota for copies to remote storage.
    remote.log.manager.copy.quota.window.size.seconds | int | 1 | 1.. | r | pointless | The length of a sample of the quota for copies to remote storage.
    remote.log.manager.fetch.max.bytes.per.second | long | 9223372036854775807 | 1.. | c | works | Limit of the bytes per second that this broker reads from the bucket.
    remote.log.manager.fetch.quota.window.num | int | 11 | 1.. | r | pointless | Samples of the quota for reads from remote storage.
    remote.log.manager.fetch.quota.window.size.seconds | int | 1 | 1.. | r | pointless | The length of a sample of the quota for reads from remote storage.
    remote.log.reader.threads | int | 10 | 1.. | c | pointless | Threads that read from remote storage.
    remote.log.reader.max.pending.tasks | int | 100 | 1.. | r | pointless | Reads from remote storage that may wait for a thread.
    remote.fetch.max.wait.ms | int | 500 | 1.. | c | pointless | How long a fetch waits for remote storage.
    remote.list.offsets.request.timeout.ms | long | 30000 | 1.. | c | works | How long a search by time waits for the bucket.
    rsm.config.storage.s3.bucket.name | ~string | | | r | works | The name of the bucket.
    rsm.config.storage.s3.region | ~string | | | r | works | The region of the bucket; AWS_REGION or us-east-1 if not set.
    rsm.config.storage.s3.endpoint.url | ~string | | | r | works | The address of the store, https://HOST:PORT; that of Amazon S3 in the region if not set.
    rsm.config.storage.s3.path.style.access.enabled | ~bool | | | r | works | Whether the name of the bucket is in the path, and not in the host name; by default so with an endpoint.
    rsm.config.storage.aws.access.key.id | ~password | | | r | works | The key for the bucket, if it comes from no other source.
    rsm.config.storage.aws.secret.access.key | ~password | | | r | works | The secret of that key.
    rsm.config.key.prefix | string | "" | | r | works | How the names of all objects begin.
    martlet.remote.ca.file | ~string | | | r | works | PEM certificates to trust for the store, in addition to the system's certificate directory. Default: AWS_CA_BUNDLE.
    martlet.remote.credentials | string | auto | auto,container,instance | r | works | The source of the key: auto for the settings, the environment, a web identity or the shared file; or the role of the container or instance.
    martlet.remote.roll.ms | long | 3600000 | 100..31536000000 | c | works | The age at which a record is in the bucket at the latest.
    martlet.remote.cache.bytes | long | 536870912 | 1.. | c | works | Disk space for records that were read from the bucket.
    martlet.remote.piece.bytes | int | 8388608 | 100..67108864 | r | works | The size of the parts in which new objects are read.
    martlet.remote.purge.delay.ms | long | 86400000 | 0..31536000000 | c | works | For how long a deleted topic stays in the bucket, and can be restored.
    martlet.remote.owner | list | "" | | c | works | The words by which this cluster knows that the objects under its id are its own. Brokers keep it.
    martlet.remote.first.producer.id | long | 0 | 0..4000000000000000000 | c | works | The least id of a new producer. A restore sets it.
    """

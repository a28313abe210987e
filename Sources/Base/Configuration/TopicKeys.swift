// Topic settings, following Kafka 4.4. See `KeyTable` for the column format. Defaults come from the broker-level
// synonyms. Responses include `martlet.` settings only when set.

let topicKeys = """
    cleanup.policy | list | delete | delete,compact | c | works | What happens to old segments: delete, compact, or both; empty keeps all.
    compression.type | string | producer | uncompressed,zstd,lz4,snappy,gzip,producer | c | works | The compression of stored batches; producer keeps the codec of the producer.
    compression.gzip.level | int | -1 | -1,1,2,3,4,5,6,7,8,9 | c | works | Level for gzip when the broker compresses; -1 is the library's default.
    compression.lz4.level | int | 9 | 1..17 | c | works | Level for lz4 when the broker compresses.
    compression.zstd.level | int | 3 | -131072..22 | c | works | Level for zstd when the broker compresses.
    delete.retention.ms | long | 86400000 | 0.. | c | works | How long a tombstone stays readable in a compacted topic.
    durability | string | page-cache | page-cache,fsync | c | works | When a record is acknowledged: after the write to the page cache, or after the sync to the disk.
    errors.deadletterqueue.group.enable | bool | false | | c | works | Whether share groups may write dead letters to this topic.
    file.delete.delay.ms | long | 60000 | 0.. | c | works | How long a removed file stays on disk.
    flush.messages | long | 9223372036854775807 | 1.. | c | works | The number of records after which the log is synced.
    flush.ms | long | 9223372036854775807 | 0.. | c | works | The time after which the log is synced.
    follower.replication.throttled.replicas | list | "" | P:B | c | works | Throttled followers, partition:broker,…, or * for all.
    index.interval.bytes | int | 4096 | 0.. | c | works | The minimum distance of index entries in bytes.
    internal.segment.bytes | ~int | | 1.. | c | works | A segment size below the usual minimum, for tests.
    leader.replication.throttled.replicas | list | "" | P:B | c | works | Replicas for which leaders are throttled, partition:broker,…, or * for all.
    local.retention.bytes | long | -2 | -2.. | c | works | Bytes of a partition that stay on the disk though the bucket has them; -2 follows retention.bytes.
    local.retention.ms | long | -2 | -2.. | c | works | How long records stay on the disk though the bucket has them; -2 follows retention.ms.
    martlet.amqp.declaration | string | "" | | c | works | How a client of AMQP has declared the queue that this topic is. Brokers write it.
    martlet.amqp.name | string | "" | | c | works | The virtual host and the name of that queue, for people. Brokers write it.
    martlet.amqp.policy | string | "" | | c | works | The age and the bytes that a policy of AMQP has given a stream as its retention; brokers set it.
    martlet.dedup.window.ms | long | 0 | 0..31536000000 | c | works | For how long a partition stores no further record with the same header martlet-id; 0 stores all.
    martlet.queue | bool | false | | c | works | Whether the topic is a queue: it has one partition and a share group of its name, and records go when they are done.
    martlet.queue.groups | list | "" | | c | works | The share groups that must do the records of the topic. A queue without a value has its own group.
    martlet.queue.keep.ms | long | 60000 | 0..31536000000 | c | works | How long a queue keeps records that are done, for other readers and for a reset of its group.
    martlet.queue.max.bytes | long | -1 | -1.. | c | works | Bytes of a partition that may wait for a member of one of martlet.queue.groups; -1 is no limit.
    martlet.queue.max.records | long | -1 | -1.. | c | works | Records of a partition that may wait for a member of one of martlet.queue.groups; -1 is no limit.
    martlet.queue.overflow | string | drop-oldest | drop-oldest,reject | c | works | What a queue does at its limit: it gives up the oldest records, or makes producers try again.
    martlet.record.ttl.ms | long | -1 | -1.. | c | works | The age from which on share groups give a record up instead of delivering it; -1 is no limit.
    martlet.remote.epoch | int | 0 | 0..2000000000 | c | works | The first leader epoch of a topic that was restored from the bucket. Brokers keep it.
    martlet.remote.id | string | "" | | c | works | The id under which the bucket has the records, if it is not that of the topic. Brokers keep it.
    max.compaction.lag.ms | long | 9223372036854775807 | 1.. | c | works | The longest time that a record stays uncompacted.
    max.message.bytes | int | 1048588 | 0.. | c | works | The largest record batch.
    message.timestamp.after.max.ms | long | 3600000 | 0.. | c | works | How far a record's timestamp may lie ahead of the broker's clock.
    message.timestamp.before.max.ms | long | 9223372036854775807 | 0.. | c | works | How far a record's timestamp may lie behind the broker's clock.
    message.timestamp.type | string | CreateTime | CreateTime,LogAppendTime | c | works | The source of record timestamps: producer or broker.
    min.cleanable.dirty.ratio | double | 0.5 | 0..1 | c | works | The share of uncompacted bytes at which compaction begins.
    min.compaction.lag.ms | long | 0 | 0.. | c | works | The shortest time that a record stays uncompacted.
    min.insync.replicas | int | 1 | 1.. | c | works | Replicas that must be in sync for a write with acks=all.
    preallocate | bool | false | | c | pointless | Reserve the file of a new segment.
    remote.copy.lag.bytes | long | -1 | -2.. | c | later | Bytes that may wait for the copy to remote storage.
    remote.copy.lag.ms | long | 0 | -2.. | c | later | Time that a segment may wait for the copy to remote storage.
    remote.log.copy.disable | bool | false | | c | works | Whether uploads have stopped; what the bucket has can still be read.
    remote.log.delete.on.disable | bool | false | | c | works | Allows remote.storage.enable=false, which deletes the records in the bucket.
    remote.storage.enable | bool | false | | c | works | Whether the records are copied to the bucket, so that old ones can leave the disk.
    retention.bytes | long | -1 | | c | works | Bytes kept of a partition; a negative value is no limit.
    retention.ms | long | 604800000 | -1.. | c | works | Time that records are kept; -1 is no limit.
    segment.bytes | int | 1073741824 | 1048576.. | c | works | The size at which a segment ends.
    segment.index.bytes | int | 10485760 | 4.. | c | works | Limit of the size of an index file.
    segment.jitter.ms | long | 0 | 0.. | c | works | The maximum random reduction of segment.ms, so that partitions do not roll at the same time.
    segment.ms | long | 604800000 | 1.. | c | works | The span of time at which a segment ends.
    unclean.leader.election.enable | bool | false | | c | works | Whether an out-of-sync replica may become the leader if no other is alive.
    """

/// The broker settings that supply each topic setting's default, in order of precedence.
package let topicSynonyms: [String: [String]] = [
    "cleanup.policy": ["log.cleanup.policy"],
    "compression.type": ["compression.type"],
    "compression.gzip.level": ["compression.gzip.level"],
    "compression.lz4.level": ["compression.lz4.level"],
    "compression.zstd.level": ["compression.zstd.level"],
    "delete.retention.ms": ["log.cleaner.delete.retention.ms"],
    "file.delete.delay.ms": ["log.segment.delete.delay.ms"],
    "durability": ["log.durability"],
    "flush.messages": ["log.flush.interval.messages"],
    "flush.ms": ["log.flush.interval.ms", "log.flush.scheduler.interval.ms"],
    "index.interval.bytes": ["log.index.interval.bytes"],
    "local.retention.bytes": ["log.local.retention.bytes"],
    "local.retention.ms": ["log.local.retention.ms"],
    "max.compaction.lag.ms": ["log.cleaner.max.compaction.lag.ms"],
    "max.message.bytes": ["message.max.bytes"],
    "message.timestamp.after.max.ms": ["log.message.timestamp.after.max.ms"],
    "message.timestamp.before.max.ms": ["log.message.timestamp.before.max.ms"],
    "message.timestamp.type": ["log.message.timestamp.type"],
    "min.cleanable.dirty.ratio": ["log.cleaner.min.cleanable.ratio"],
    "min.compaction.lag.ms": ["log.cleaner.min.compaction.lag.ms"],
    "min.insync.replicas": ["min.insync.replicas"],
    "preallocate": ["log.preallocate"],
    "remote.copy.lag.bytes": ["log.remote.copy.lag.bytes"],
    "remote.copy.lag.ms": ["log.remote.copy.lag.ms"],
    "retention.bytes": ["log.retention.bytes"],
    "retention.ms": ["log.retention.ms", "log.retention.minutes", "log.retention.hours"],
    "segment.bytes": ["log.segment.bytes"],
    "segment.index.bytes": ["log.index.size.max.bytes"],
    "segment.jitter.ms": ["log.roll.jitter.ms", "log.roll.jitter.hours"],
    "segment.ms": ["log.roll.ms", "log.roll.hours"],
    "unclean.leader.election.enable": ["unclean.leader.election.enable"],
]

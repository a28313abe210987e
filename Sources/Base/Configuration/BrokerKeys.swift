// Broker settings (server.properties), following Kafka 4.4. See `KeyTable` for the column format.

let brokerKeys =
    nodeKeys + listenerKeys + logKeys + coordinatorKeys + remoteStorageKeys + saslKeys + securityKeys + tuningKeys

private let nodeKeys = """
    # The node and its place in the cluster
    node.id | int | 1 | 0.. | r | works | The id of this node, which must be unique in the cluster.
    broker.id | ~int | | 0.. | r | works | The former name of node.id.
    process.roles | list | broker,controller | broker,controller | r | works | The roles of this process: broker, controller, or both.
    cluster.id | ~string | | | r | works | The cluster id with which the first start formats empty log directories.
    controller.quorum.bootstrap.servers | list | "" | | r | works | The addresses of controllers, host:port.
    controller.quorum.voters | list | "" | | r | works | The voters of a static quorum, id@host:port.
    controller.quorum.election.timeout.ms | int | 1000 | 0.. | r | works | The time without a leader after which a controller starts an election.
    controller.quorum.election.backoff.max.ms | int | 1000 | 0.. | r | works | The longest wait before another election.
    controller.quorum.fetch.timeout.ms | int | 2000 | 0.. | r | works | The time without a response from the leader after which a controller starts an election.
    controller.quorum.request.timeout.ms | int | 2000 | 1.. | r | works | The time that a controller waits for a response.
    controller.quorum.retry.backoff.ms | int | 20 | 0.. | r | works | The wait before a failed request is sent again.
    controller.quorum.append.linger.ms | int | 25 | 0.. | r | pointless | The time that the leader of the quorum collects writes.
    controller.quorum.auto.join.enable | bool | false | | r | works | Whether a new controller joins the voters by itself.
    controller.quorum.fetch.snapshot.max.bytes | int | 1048576 | 1.. | r | works | The largest part of a snapshot in a response.
    controller.quorum.fetch.max.bytes | int | 1048576 | 1.. | r | works | The largest part of the metadata log in a response.
    controller.performance.sample.period.ms | long | 60000 | 100.. | r | pointless | The time between performance reports of the controller.
    controller.performance.always.log.threshold.ms | long | 2000 | 0.. | r | pointless | Slower events of the controller are always logged.
    controller.socket.timeout.ms | int | 30000 | | r | pointless | The time that a broker waits for a response from the controller.
    broker.rack | ~string | | | r | works | The rack of the node; consumers may read from replicas in their own rack.
    broker.heartbeat.interval.ms | int | 2000 | 1.. | r | works | The time between heartbeats to the controller.
    broker.session.timeout.ms | int | 9000 | 1.. | r | works | The time without a heartbeat after which the controller fences a broker.
    initial.broker.registration.timeout.ms | int | 60000 | | r | works | How long a broker tries to register before it gives up.
    server.max.startup.time.ms | long | 9223372036854775807 | 0.. | r | pointless | How long a start may take.
    metadata.log.dir | ~string | | | r | works | The directory of the metadata log; the first of log.dirs if not set.
    metadata.log.segment.bytes | int | 1073741824 | 8388608.. | r | works | The size at which a segment of the metadata log ends.
    metadata.log.segment.ms | long | 604800000 | | r | works | The span of time at which a segment of the metadata log ends.
    internal.metadata.log.segment.bytes | ~int | | 8.. | r | works | A metadata segment size below the usual minimum, for tests.
    metadata.log.max.record.bytes.between.snapshots | long | 20971520 | 1.. | r | works | The bytes of new records after which a node writes a snapshot.
    metadata.log.max.snapshot.interval.ms | long | 3600000 | 0.. | r | works | The time after which a node writes a snapshot if there are new records; 0 disables this.
    metadata.max.idle.interval.ms | int | 500 | 0.. | r | works | The interval of no-op records in an idle quorum; a single node writes none unless this is set.
    metadata.max.retention.bytes | long | 104857600 | | r | works | Limit of the bytes of log and snapshots, above which the oldest are deleted; a negative value means no limit.
    metadata.max.retention.ms | long | 604800000 | | r | works | The age at which snapshots are deleted, with the log below the next one; a negative value means no limit.
    internal.metadata.max.batch.size.in.bytes | int | 8388608 | | r | pointless | The largest batch of the metadata log, for tests.
    internal.metadata.delete.delay.millis | long | 60000 | | r | pointless | How long a removed file of the metadata log stays on disk, for tests.
    unstable.api.versions.enable | bool | false | | r | refused | Announce unstable API versions.
    unstable.feature.versions.enable | bool | false | | r | refused | Allow unstable feature levels.
    controlled.shutdown.enable | bool | true | | r | pointless | Move leadership away before a stop. A node always does.
    controlled.shutdown.max.retries | int | 3 | | r | pointless | Attempts to move leadership away.
    controlled.shutdown.retry.backoff.ms | long | 5000 | | r | pointless | The wait between attempts to move leadership away.
    leader.imbalance.check.interval.seconds | long | 300 | 1.. | r | works | The interval of preferred leader elections.
    leader.imbalance.per.broker.percentage | int | 10 | | r | pointless | The imbalance that causes no election.
    auto.leader.rebalance.enable | bool | true | | r | works | Whether the controller elects preferred leaders automatically.
    delete.topic.enable | bool | true | | r | works | Whether topics can be deleted.
    auto.create.topics.enable | bool | true | | r | works | Whether a metadata request for an unknown topic creates it.
    num.partitions | int | 1 | 1.. | r | works | The default number of partitions of a topic.
    default.replication.factor | int | 1 | 1.. | r | works | The default number of replicas of a topic.
    min.insync.replicas | int | 1 | 1.. | c | works | Replicas that must be in sync for a write with acks=all.
    unclean.leader.election.enable | bool | false | | c | works | Whether an out-of-sync replica may become the leader if no other is alive.
    unclean.leader.election.interval.ms | long | 300000 | 1.. | r | works | The interval of the search for partitions that need an unclean leader election.
    create.topic.policy.class.name | ~string | | | r | refused | A class that validates new topics.
    alter.config.policy.class.name | ~string | | | r | refused | A class that validates changes of configurations.
    replica.selector.class | ~string | | | r | works | The class that picks the replica that a consumer reads from.
    config.providers | list | "" | | c | refused | Classes that supply values of other keys.
    telemetry.max.bytes | int | 1048576 | 1.. | r | works | The largest push of client metrics.
    early.start.listeners | ~string | | | r | pointless | Listeners that open before the authorizer is ready.

    """

private let listenerKeys = """
    # Listeners and connections
    listeners | list | PLAINTEXT://127.0.0.1:9092 | | b | works | The addresses on which the node listens, NAME://HOST:PORT.
    advertised.listeners | ~list | | | r | works | The addresses for clients, if they differ from listeners.
    listener.security.protocol.map | list | SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT | | b | works | The security protocol of each listener name.
    controller.listener.names | list | "" | | r | works | The names of the listeners for controllers.
    inter.broker.listener.name | ~string | | | r | works | The listener that brokers use among each other.
    security.inter.broker.protocol | string | PLAINTEXT | PLAINTEXT,SSL,SASL_PLAINTEXT,SASL_SSL | r | works | The security protocol among brokers, if no listener is named.
    socket.request.max.bytes | int | 104857600 | 1.. | r | works | The largest request.
    socket.send.buffer.bytes | int | 102400 | | r | pointless | The kernel's send buffer; the kernel sizes it by itself.
    socket.receive.buffer.bytes | int | 102400 | | r | pointless | The kernel's receive buffer; the kernel sizes it by itself.
    socket.listen.backlog.size | int | 50 | 1.. | r | pointless | Connections that may wait to be accepted.
    max.connections | int | 2147483647 | 0.. | c | works | Limit of the connections of this node.
    max.connections.per.ip | int | 2147483647 | 0.. | c | works | Limit of the connections from one IP address.
    max.connections.per.ip.overrides | string | "" | A:N | c | works | Different limits for some clients, address:count,…; a host name stands for all its addresses.
    max.connection.creation.rate | int | 2147483647 | 0.. | c | works | Limit of new connections per second.
    connections.max.idle.ms | long | 600000 | | r | works | The time after which an idle connection is closed.
    connection.failed.authentication.delay.ms | int | 100 | 0.. | r | works | The wait before a refused connection closes.
    connections.max.reauth.ms | long | 0 | | r | works | The time after which a client must log in again; 0 for never.
    queued.max.requests | int | 500 | 1.. | r | works | Limit of the requests in flight of a connection.
    queued.max.request.bytes | long | -1 | | r | works | Limit of the bytes of all requests without a response; -1 means a quarter of the memory that the node may use.
    request.timeout.ms | int | 30000 | | r | pointless | The time that a node waits for the response of another node.
    socket.connection.setup.timeout.ms | long | 10000 | | r | later | How long a node waits for a connection.
    socket.connection.setup.timeout.max.ms | long | 30000 | | r | later | The longest time that a node waits for a connection.

    """

private let logKeys = """
    # Logs
    log.dir | string | data | | r | works | The log directory, if log.dirs is not set.
    log.dirs | ~list | | | r | works | The log directories, separated by commas.
    log.dir.failure.timeout.ms | long | 30000 | 1.. | r | later | The time that a node tries to report a failed log directory to the controller.
    cordoned.log.dirs | list | "" | | b | works | Log directories that get no new partitions; * means all.
    log.segment.bytes | int | 1073741824 | 1048576.. | c | works | The size at which a segment ends.
    log.roll.ms | ~long | | 1.. | c | works | The span of time at which a segment ends.
    log.roll.hours | int | 168 | 1.. | r | works | log.roll.ms in hours.
    log.roll.jitter.ms | ~long | | 0.. | c | works | The maximum random reduction of log.roll.ms.
    log.roll.jitter.hours | int | 0 | 0.. | r | works | log.roll.jitter.ms in hours.
    log.retention.ms | ~long | | -1.. | c | works | Time that records are kept; -1 is no limit.
    log.retention.minutes | ~int | | | r | works | log.retention.ms in minutes.
    log.retention.hours | int | 168 | | r | works | log.retention.ms in hours.
    log.retention.bytes | long | -1 | | c | works | Bytes kept of a partition; a negative value is no limit.
    log.retention.check.interval.ms | long | 300000 | 1.. | r | works | The interval of the search for old segments.
    log.cleanup.policy | list | delete | delete,compact | c | works | What happens to old segments: delete, compact, or both.
    log.cleaner.enable | bool | true | | r | works | Whether compaction runs.
    log.cleaner.threads | int | 1 | 0.. | c | works | Threads of compaction.
    log.cleaner.io.max.bytes.per.second | double | 1.7976931348623157E308 | | c | works | Limit of the bytes per second that compaction reads and writes.
    log.cleaner.dedupe.buffer.size | long | 134217728 | 1.. | c | works | Memory of compaction for its keys.
    log.cleaner.io.buffer.size | int | 524288 | 0.. | c | pointless | Memory of compaction for reading and writing.
    log.cleaner.io.buffer.load.factor | double | 0.9 | | c | works | How full the table of keys may get.
    log.cleaner.backoff.ms | long | 15000 | 0.. | c | works | The pause of compaction when no log needs it.
    log.cleaner.min.cleanable.ratio | double | 0.5 | 0..1 | c | works | The share of uncompacted bytes at which compaction begins.
    log.cleaner.delete.retention.ms | long | 86400000 | 0.. | c | works | How long a tombstone stays readable.
    log.cleaner.min.compaction.lag.ms | long | 0 | 0.. | c | works | The shortest time that a record stays uncompacted.
    log.cleaner.max.compaction.lag.ms | long | 9223372036854775807 | 1.. | c | works | The longest time that a record stays uncompacted.
    log.index.size.max.bytes | int | 10485760 | 4.. | c | works | Limit of the size of an index file.
    log.index.interval.bytes | int | 4096 | 0.. | c | works | The minimum distance of index entries in bytes.
    log.durability | string | page-cache | page-cache,fsync | c | works | The default durability of topics.
    log.flush.interval.messages | long | 9223372036854775807 | 1.. | c | works | The number of records after which a log is synced.
    log.flush.interval.ms | ~long | | | c | works | The time after which a log is synced.
    log.flush.scheduler.interval.ms | long | 9223372036854775807 | | r | works | The interval of the search for logs that need a sync.
    log.flush.offset.checkpoint.interval.ms | int | 60000 | 0.. | r | pointless | The time between two recovery point checkpoints; all checkpoints follow replica.high.watermark.checkpoint.interval.ms.
    log.flush.start.offset.checkpoint.interval.ms | int | 60000 | 0.. | r | pointless | The time between two log start checkpoints; all checkpoints follow replica.high.watermark.checkpoint.interval.ms.
    log.segment.delete.delay.ms | long | 60000 | 0.. | c | works | How long a removed file stays on disk.
    log.preallocate | bool | false | | c | pointless | Reserve the file of a new segment.
    log.initial.task.delay.ms | long | 30000 | 0.. | r | works | The longest wait before the first search for old segments.
    log.message.timestamp.type | string | CreateTime | CreateTime,LogAppendTime | c | works | The source of record timestamps: producer or broker.
    log.message.timestamp.before.max.ms | long | 9223372036854775807 | 0.. | c | works | How far a timestamp may lie behind the broker's clock.
    log.message.timestamp.after.max.ms | long | 3600000 | 0.. | c | works | How far a timestamp may lie ahead of the broker's clock.
    log.local.retention.ms | long | -2 | -2.. | c | works | How long records stay on the disk though the bucket has them.
    log.local.retention.bytes | long | -2 | -2.. | c | works | Bytes of a partition that stay on the disk though the bucket has them.
    log.remote.copy.lag.ms | long | 0 | -2.. | c | later | Time that a segment may wait for the copy to remote storage.
    log.remote.copy.lag.bytes | long | -1 | -2.. | c | later | Bytes that may wait for the copy to remote storage.
    num.recovery.threads.per.data.dir | int | 2 | 1.. | c | pointless | Threads that open logs at start.
    message.max.bytes | int | 1048588 | 0.. | c | works | The largest record batch.
    compression.type | string | producer | uncompressed,zstd,lz4,snappy,gzip,producer | c | works | The compression of stored batches.
    compression.gzip.level | int | -1 | -1,1,2,3,4,5,6,7,8,9 | c | works | Level for gzip when the broker compresses.
    compression.lz4.level | int | 9 | 1..17 | c | works | Level for lz4 when the broker compresses.
    compression.zstd.level | int | 3 | -131072..22 | c | works | Level for zstd when the broker compresses.
    producer.id.expiration.ms | int | 86400000 | 1.. | c | works | The time after which the state of an idle producer is deleted.
    producer.id.expiration.check.interval.ms | int | 600000 | 1.. | r | works | The interval of the search for idle producers.
    replica.lag.time.max.ms | long | 30000 | 1.. | r | works | The time after which the leader removes a lagging follower from the ISR.
    replica.fetch.max.bytes | int | 1048576 | 0.. | r | works | The size that a follower requests for each partition.
    replica.fetch.min.bytes | int | 1 | | r | works | The minimum size of the response to a follower.
    replica.fetch.response.max.bytes | int | 10485760 | 0.. | r | works | The size that a follower requests in total.
    replica.fetch.wait.max.ms | int | 500 | | r | works | The time that a follower waits for new records.
    replica.fetch.backoff.ms | int | 1000 | 0.. | r | works | The retry delay of a follower after an error.
    replica.high.watermark.checkpoint.interval.ms | long | 5000 | 1.. | r | works | The time between two high watermark checkpoints.
    replica.socket.receive.buffer.bytes | int | 65536 | | r | pointless | The kernel's receive buffer of a follower.
    replica.socket.timeout.ms | int | 30000 | | r | works | The time that a follower waits for a response.
    follower.fetch.last.tiered.offset.enable | bool | false | | c | works | Whether a new follower leaves out all segments that the bucket has, also those on the disk of the leader.
    fetch.max.bytes | int | 57671680 | 1024.. | r | works | Limit of the size of a fetch response.
    max.incremental.fetch.session.cache.slots | int | 1000 | 0.. | r | works | Limit of fetch sessions.
    fetch.purgatory.purge.interval.requests | int | 1000 | | r | pointless | The number of completed fetches after which the purgatory is purged.
    producer.purgatory.purge.interval.requests | int | 1000 | | r | pointless | The number of completed produce requests after which the purgatory is purged.
    delete.records.purgatory.purge.interval.requests | int | 1 | | r | pointless | The number of completed DeleteRecords requests after which the purgatory is purged.
    remote.log.storage.system.enable | bool | false | | r | works | Whether topics may keep their records in a bucket.
    max.request.partition.size.limit | int | 2000 | 1.. | r | works | Limit of the partitions in a response.

    """

private let coordinatorKeys = """
    # Groups, transactions, share groups
    offsets.topic.num.partitions | int | 50 | 1.. | r | works | Partitions of the topic __consumer_offsets.
    offsets.topic.replication.factor | int | 3 | 1.. | r | works | Replicas of the topic __consumer_offsets.
    offsets.topic.segment.bytes | int | 104857600 | 1.. | r | works | Segment size of the topic __consumer_offsets.
    offsets.topic.compression.codec | int | 0 | | r | works | Compression of the topic __consumer_offsets.
    offsets.load.buffer.size | int | 5242880 | 1.. | r | pointless | Memory for loading the topic __consumer_offsets.
    offsets.commit.timeout.ms | int | 5000 | 1.. | r | works | How long a commit waits for replicas.
    offsets.retention.minutes | int | 10080 | 1.. | r | works | How long offsets of an empty group are kept.
    offsets.retention.check.interval.ms | long | 600000 | 1.. | r | works | The interval of the search for expired offsets.
    offset.metadata.max.bytes | int | 4096 | | r | works | Limit of the metadata of a committed offset.
    group.initial.rebalance.delay.ms | int | 3000 | | r | works | How long a new group waits for members.
    group.min.session.timeout.ms | int | 6000 | | r | works | The shortest session timeout of a member.
    group.max.session.timeout.ms | int | 1800000 | | r | works | The longest session timeout of a member.
    group.max.size | int | 2147483647 | 1.. | r | works | Limit of the members of a group.
    group.coordinator.rebalance.protocols | list | classic,consumer,streams | | r | works | The supported group protocols.
    group.coordinator.threads | int | 4 | 1.. | r | pointless | Threads of the group coordinator.
    group.coordinator.background.threads | int | 2 | 1.. | r | pointless | Threads for assignments.
    group.coordinator.append.linger.ms | int | -1 | -1.. | r | pointless | The time that the coordinator collects writes.
    group.coordinator.cached.buffer.max.bytes | int | 1048588 | 524288.. | c | pointless | The largest write buffer that the coordinator keeps.
    group.consumer.session.timeout.ms | int | 45000 | 1.. | r | works | The time without a heartbeat after which the coordinator removes a member.
    group.consumer.min.session.timeout.ms | int | 45000 | 1.. | r | works | The shortest session timeout that a consumer group may set.
    group.consumer.max.session.timeout.ms | int | 60000 | 1.. | r | works | The longest session timeout that a consumer group may set.
    group.consumer.heartbeat.interval.ms | int | 5000 | 1.. | r | works | The time between heartbeats of a member.
    group.consumer.min.heartbeat.interval.ms | int | 5000 | 1.. | r | works | The shortest heartbeat interval that a consumer group may set.
    group.consumer.max.heartbeat.interval.ms | int | 15000 | 1.. | r | works | The longest heartbeat interval that a consumer group may set.
    group.consumer.max.size | int | 2147483647 | 1.. | r | works | Limit of the members of a group.
    group.consumer.assignors | list | uniform,range | uniform,range,org.apache.kafka.coordinator.group.assignor.UniformAssignor,org.apache.kafka.coordinator.group.assignor.RangeAssignor | r | works | The assignors that consumers may choose, the default first.
    group.consumer.migration.policy | string | bidirectional | disabled,downgrade,upgrade,bidirectional | r | works | Which changes of the group protocol are allowed.
    group.consumer.regex.refresh.interval.ms | int | 600000 | 10000.. | r | works | The interval at which regular expressions are matched again.
    group.consumer.assignment.interval.ms | int | 1000 | 0.. | c | works | The least time between two assignments.
    group.consumer.min.assignment.interval.ms | int | 0 | 0.. | r | works | The shortest time between two assignments that a consumer group may set.
    group.consumer.max.assignment.interval.ms | int | 15000 | 0.. | r | works | The longest time between two assignments that a consumer group may set.
    group.consumer.assignor.offload.enable | bool | true | | c | pointless | Whether assignments are computed beside the coordinator.
    group.share.session.timeout.ms | int | 45000 | 1.. | r | works | The time without a heartbeat after which the coordinator removes a member of a share group.
    group.share.min.session.timeout.ms | int | 45000 | 1.. | r | works | The shortest session timeout that a share group may set.
    group.share.max.session.timeout.ms | int | 60000 | 1.. | r | works | The longest session timeout that a share group may set.
    group.share.heartbeat.interval.ms | int | 5000 | 1.. | r | works | The time between heartbeats of a member of a share group.
    group.share.min.heartbeat.interval.ms | int | 5000 | 1.. | r | works | The shortest heartbeat interval that a share group may set.
    group.share.max.heartbeat.interval.ms | int | 15000 | 1.. | r | works | The longest heartbeat interval that a share group may set.
    group.share.assignment.interval.ms | int | 1000 | 0.. | c | works | The least time between two assignments.
    group.share.min.assignment.interval.ms | int | 0 | 0.. | r | works | The shortest time between two assignments that a share group may set.
    group.share.max.assignment.interval.ms | int | 15000 | 0.. | r | works | The longest time between two assignments that a share group may set.
    group.share.assignor.offload.enable | bool | true | | c | pointless | Whether assignments are computed beside the coordinator.
    group.share.max.size | int | 200 | 1..1000 | r | works | The most members of a share group.
    group.share.assignors | list | simple | simple,org.apache.kafka.coordinator.group.assignor.SimpleAssignor | r | later | The assignors of share groups; there is only simple.
    group.share.max.share.sessions | int | 2000 | 1.. | r | works | The most share sessions.
    group.share.delivery.count.limit | int | 5 | 2..10 | r | works | Delivery attempts before a record is dropped.
    group.share.min.delivery.count.limit | int | 2 | 2..5 | r | works | The smallest limit of delivery attempts that a share group may set.
    group.share.max.delivery.count.limit | int | 10 | 5..25 | r | works | The greatest limit of delivery attempts that a share group may set.
    group.share.record.lock.duration.ms | int | 30000 | 1000..3600000 | r | works | How long an acquired record stays locked.
    group.share.min.record.lock.duration.ms | int | 15000 | 1000..30000 | r | works | The shortest lock duration that a share group may set.
    group.share.max.record.lock.duration.ms | int | 60000 | 30000..3600000 | r | works | The longest lock duration that a share group may set.
    group.share.partition.max.record.locks | int | 2000 | 100..10000 | r | works | Records of a partition that may be locked at once.
    group.share.min.partition.max.record.locks | int | 100 | 100..2000 | r | works | The smallest limit of locked records of a partition that a share group may set.
    group.share.max.partition.max.record.locks | int | 4000 | 2000..10000 | r | works | The greatest limit of locked records of a partition that a share group may set.
    group.share.max.release.backoff.ms | int | 60000 | 1.. | c | works | The longest delay of released records that a group may set.
    group.share.initialize.retry.interval.ms | int | 30000 | 1.. | r | works | The wait before share group state is initialized again.
    group.share.persister.class.name | string | org.apache.kafka.server.share.persister.DefaultStatePersister | | r | pointless | The class that keeps share group state.
    group.share.dlq.manager.class.name | string | org.apache.kafka.server.share.dlq.DefaultShareGroupDLQManager | | r | pointless | The class that writes dead letters.
    group.streams.session.timeout.ms | int | 45000 | 1.. | r | works | The time without a heartbeat after which the coordinator removes a member of a streams group.
    group.streams.min.session.timeout.ms | int | 45000 | 1.. | r | works | The shortest session timeout that a streams group may set.
    group.streams.max.session.timeout.ms | int | 60000 | 1.. | r | works | The longest session timeout that a streams group may set.
    group.streams.heartbeat.interval.ms | int | 5000 | 1.. | r | works | The time between heartbeats of a member of a streams group.
    group.streams.min.heartbeat.interval.ms | int | 5000 | 1.. | r | works | The shortest heartbeat interval that a streams group may set.
    group.streams.max.heartbeat.interval.ms | int | 15000 | 1.. | r | works | The longest heartbeat interval that a streams group may set.
    group.streams.assignment.interval.ms | int | 1000 | 0.. | c | works | The least time between two assignments.
    group.streams.min.assignment.interval.ms | int | 0 | 0.. | r | works | The shortest time between two assignments that a streams group may set.
    group.streams.max.assignment.interval.ms | int | 15000 | 0.. | r | works | The longest time between two assignments that a streams group may set.
    group.streams.assignor.offload.enable | bool | true | | c | pointless | Whether assignments are computed beside the coordinator.
    group.streams.assignors | list | sticky | sticky,org.apache.kafka.coordinator.group.streams.assignor.StickyTaskAssignor | r | works | The supported assignors.
    group.streams.rack.aware.assignment.tags | list | "" | | r | works | Client tags that members should have: those without them are told so. As in Kafka, the sticky assignor does not use them.
    group.streams.acceptable.recovery.lag | long | 10000 | 0.. | r | works | How far a copy may lag and still count as caught up; members are told so.
    group.streams.task.offset.interval.ms | int | 60000 | 1.. | r | works | How often members report the offsets of their tasks.
    group.streams.min.task.offset.interval.ms | int | 15000 | 1.. | r | works | The shortest interval of reported offsets that a streams group may set.
    group.streams.num.warmup.replicas | int | 2 | 0.. | r | works | Copies that may be warmed up at once. As in Kafka, the sticky assignor makes none.
    group.streams.max.warmup.replicas | int | 20 | 0.. | r | works | The most copies warmed up at once that a streams group may set.
    group.streams.topology.description.plugin.class | ~string | | | r | later | A class that keeps descriptions of topologies. Martlet loads no classes of Java.
    group.streams.max.size | int | 2147483647 | 1.. | r | works | The most members of a streams group.
    group.streams.num.standby.replicas | int | 0 | 0.. | r | works | Standby copies of each task.
    group.streams.max.standby.replicas | int | 2 | 0.. | r | works | The most standby copies.
    group.streams.initial.rebalance.delay.ms | int | 3000 | 0.. | r | works | How long a new streams group waits for members.
    share.coordinator.state.topic.num.partitions | int | 50 | 1.. | r | works | Partitions of the topic that keeps share group state.
    share.coordinator.state.topic.replication.factor | int | 3 | 1.. | r | works | Replicas of the topic __share_group_state.
    share.coordinator.state.topic.min.isr | int | 2 | 1.. | r | works | Replicas of the topic __share_group_state that must be in sync.
    share.coordinator.state.topic.segment.bytes | int | 104857600 | 1.. | r | works | Segment size of the topic __share_group_state.
    share.coordinator.state.topic.prune.interval.ms | int | 300000 | 1.. | r | works | How often old records of the topic __share_group_state are deleted.
    share.coordinator.state.topic.compression.codec | int | 0 | | r | works | Compression of the topic __share_group_state.
    share.coordinator.snapshot.update.records.per.snapshot | int | 500 | 0..500 | r | works | Updates between two snapshots.
    share.coordinator.threads | int | 1 | 1.. | r | pointless | Threads of the share coordinator.
    share.coordinator.append.linger.ms | int | -1 | -1.. | r | pointless | How long the share coordinator gathers writes.
    share.coordinator.cached.buffer.max.bytes | int | 1048588 | 524288.. | c | pointless | The largest write buffer that the share coordinator keeps.
    share.coordinator.load.buffer.size | int | 5242880 | 1.. | r | pointless | Memory for loading the topic __share_group_state.
    share.coordinator.write.timeout.ms | int | 5000 | 1.. | r | works | How long a write of share state waits.
    share.coordinator.cold.partition.snapshot.interval.ms | int | 300000 | 1.. | r | works | How often idle share state is written.
    share.fetch.purgatory.purge.interval.requests | int | 1000 | | r | pointless | The number of completed share fetches after which the purgatory is purged.
    transaction.state.log.num.partitions | int | 50 | 1.. | r | works | Partitions of the topic __transaction_state.
    transaction.state.log.replication.factor | int | 3 | 1.. | r | works | Replicas of the topic __transaction_state.
    transaction.state.log.min.isr | int | 2 | 1.. | r | works | Replicas of the topic __transaction_state that must be in sync.
    transaction.state.log.segment.bytes | int | 104857600 | 1.. | r | works | Segment size of the topic __transaction_state.
    transaction.state.log.load.buffer.size | int | 5242880 | 1.. | r | pointless | Memory for loading the topic __transaction_state.
    transaction.max.timeout.ms | int | 900000 | 1.. | r | works | The longest timeout of a transaction.
    transactional.id.expiration.ms | int | 604800000 | 1.. | r | works | How long an unused transactional id is kept.
    transaction.abort.timed.out.transaction.cleanup.interval.ms | int | 10000 | 1.. | r | pointless | The interval of the search for overdue transactions.
    transaction.remove.expired.transaction.cleanup.interval.ms | int | 3600000 | 1.. | r | works | The interval of the search for unused transactional ids.
    transaction.partition.verification.enable | bool | true | | c | works | Whether a transaction is verified before its first write.
    transaction.two.phase.commit.enable | bool | false | | r | refused | Whether transactions may be prepared.
    add.partitions.to.txn.retry.backoff.ms | int | 20 | 1.. | r | pointless | The wait before a partition is added to a transaction again.
    add.partitions.to.txn.retry.backoff.max.ms | int | 100 | 0.. | r | pointless | The longest time that a broker tries to add a partition to a transaction.
    errors.deadletterqueue.auto.create.topics.enable | bool | false | | c | works | Whether dead letter topics are created by themselves.
    errors.deadletterqueue.topic.name.prefix | string | dlq. | | c | works | How names of dead letter topics begin.

    """

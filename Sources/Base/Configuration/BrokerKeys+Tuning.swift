// Thread, monitoring and Martlet-specific broker settings. See `KeyTable` for the column format.

let tuningKeys = """
    # Threads and reports: Martlet has an event loop for each processor but one
    num.network.threads | int | 3 | 1.. | c | pointless | Threads that read and write connections.
    num.io.threads | int | 8 | 1.. | c | pointless | Threads that handle requests.
    num.replica.fetchers | int | 1 | 1.. | c | works | Connections from the followers of this node to each leader; read at start.
    num.replica.alter.log.dirs.threads | ~int | | | r | works | Replicas that move to other log directories at the same time; the number of log directories if not set.
    background.threads | int | 10 | 1.. | c | pointless | Threads for background work.
    metric.reporters | list | "" | | c | pointless | Classes that report metrics.
    metrics.num.samples | int | 2 | 1.. | r | pointless | Samples of a metric.
    metrics.recording.level | string | INFO | INFO,DEBUG,TRACE | r | pointless | How much is measured.
    metrics.sample.window.ms | long | 30000 | 1.. | r | pointless | The length of a sample.
    auto.include.jmx.reporter | bool | true | | r | pointless | Whether metrics are reported by JMX.
    kafka.metrics.polling.interval.secs | int | 10 | 1.. | r | pointless | How often metrics are reported.
    kafka.metrics.reporters | list | "" | | r | pointless | Classes that report metrics the old way.
    # Keys of Martlet
    martlet.threads | int | 0 | 0..256 | r | works | Event loops; 0: one less than the processors that the process may use, and at least one.
    martlet.pool.threads | int | 4 | 1..64 | r | works | Threads for blocking work.
    martlet.oauthbearer.accept.unsigned | bool | false | | r | works | For tests alone: also accepts tokens without a signature, which anybody can write.
    martlet.admin.listener | string | http://127.0.0.1:9644 | | r | works | The address for metrics and health by HTTP, http://HOST:PORT; without a value there is none.
    martlet.balance | string | off | off,suggest,on | c | works | Whether the active controller plans moves that even out the brokers (suggest), and carries them out (on).
    martlet.balance.bytes.per.second | long | 33554432 | 1024.. | c | works | How fast a broker copies the replicas that the balance gives it.
    martlet.balance.capacity.bytes | long | -1 | -1.. | c | works | The room that the balance sees on a broker; -1 is the size of its disks.
    martlet.balance.drain | string | none | none,leaders,replicas | b | works | What the balance keeps away from a broker.
    martlet.balance.excluded.topics | list | "" | | c | works | Topics that the balance moves only away from lost and drained brokers.
    martlet.balance.interval.ms | long | 30000 | 100..3600000 | c | works | How often brokers report their load, and the balance plans.
    martlet.balance.moves.max | int | 4 | 1..1000 | c | works | Replicas that the balance copies at the same time, and leaders that it moves in a second.
    martlet.balance.replace.after.ms | long | 1800000 | -1..31536000000 | c | works | For how long a broker may be down before the balance gives its replicas to others; -1 is for ever.
    martlet.balance.stay.ms | long | 86400000 | 0..31536000000 | c | works | For how long the balance does not move again what it has moved, while the brokers stay the same.
    martlet.balance.tolerance.percent | int | 10 | 1..100 | c | works | By how many percent of the average the use of two disks may differ; the load of leaders may differ twice as much.
    martlet.delay.max.ms | long | 31622400000 | 0..315360000000 | r | works | The longest time that a record may ask to wait. Each day on which records are due has a topic.
    martlet.delay.topic.min.isr | int | 2 | 1.. | r | works | The setting min.insync.replicas of new topics for delayed records.
    martlet.delay.topic.num.partitions | int | 4 | 1..1000 | r | works | The partitions of new topics for delayed records.
    martlet.delay.topic.replication.factor | int | 3 | 1..32767 | r | works | The replicas of new topics for delayed records; by default no more than there are brokers.
    martlet.amqp.listeners | list | AMQP://127.0.0.1:5672 | | r | works | The addresses for clients of AMQP 0-9-1, AMQP://HOST:PORT or with TLS AMQPS://HOST:PORT; without a value there is none.
    martlet.amqp.default.user | string | guest | | r | works | The AMQP user that needs no account, and has all permissions unless there is an authorizer. Empty disables it. A secured node has it only if this setting or its password is set explicitly.
    martlet.amqp.default.password | password | guest | | r | works | The password of martlet.amqp.default.user.
    martlet.amqp.default.vhost | string | / | | r | works | A virtual host of AMQP that exists beside /, though nobody has added it.
    martlet.amqp.guest.remote | bool | false | | r | works | Whether the user guest of AMQP may log in from other machines.
    martlet.amqp.consumer.timeout.ms | long | 1800000 | 0.. | r | works | For how long a channel of AMQP may hold a message before it is closed; 0 is for ever.
    martlet.amqp.linger.ms | int | 40 | 0..1000 | r | works | For how long at most the messages of a fast stream of AMQP publishes wait for further ones, to share a write and a sync.
    martlet.amqp.queues.max.bytes | long | 0 | 0.. | r | works | The memory for messages in temporary AMQP queues and open transactions, at which publishers wait; 0 is an eighth of what the node may use.
    martlet.management.listener | string | http://127.0.0.1:15672 | | r | works | The address of RabbitMQ's management API, http://HOST:PORT; without a value there is none. A node without AMQP listeners has it only if it is set.
    martlet.console | string | local | local,all,off | r | works | Where people get the console: local for an admin listener on this machine's own address alone, all for any address, off for nowhere.
    martlet.console.listener | ~string | | | r | works | The listener at which the console connects and its users log in; by default one with passwords.
    martlet.audit.log | string | "" | | r | works | The file for what clients were allowed and refused, or stderr; without a value refusals go to stderr.
    martlet.disk.reserve.bytes | long | -1 | -1.. | r | works | With fewer free bytes on a disk, the node rejects producers; -1 means 5 % of the disk, but at most 64 MiB.
    martlet.open.segments.max | int | 4096 | 1.. | r | works | Limit of sealed segments that stay open; each may have three mapped files.
    martlet.disk.throttle.bytes | long | -1 | -1.. | r | works | With fewer free bytes, the node throttles producers; -1 means twice the reserve.
    """

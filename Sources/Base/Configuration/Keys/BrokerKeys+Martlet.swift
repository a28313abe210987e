// Broker settings that only Martlet has. Their Swift names omit the `martlet.` prefix.

extension BrokerKeys {
    package static let threads = Setting<Int>(
        "martlet.threads", default: "0", range: .between(0, 256),
        summary: "Event loops; 0: one less than the processors that the process may use, and at least one.")
    package static let poolThreads = Setting<Int>(
        "martlet.pool.threads", default: "4", range: .between(1, 64),
        summary: "Threads for blocking work.")
    package static let oauthbearerAcceptUnsigned = Setting<Bool>(
        "martlet.oauthbearer.accept.unsigned", default: "false",
        summary: "For tests alone: also accepts tokens without a signature, which anybody can write.")
    package static let adminListener = Setting<String>(
        "martlet.admin.listener", default: "http://127.0.0.1:9644",
        summary: "The address for metrics and health by HTTP, http://HOST:PORT; without a value there is none.")
    package static let balance = Setting<String>(
        "martlet.balance", default: "off", range: .oneOf(["off", "suggest", "on"]), mode: .clusterWide,
        summary: """
            Whether the active controller plans moves that even out the brokers (suggest), and carries them out (on).
            """)
    package static let balanceBytesPerSecond = Setting<Int>(
        "martlet.balance.bytes.per.second", kind: .long, default: "33554432", range: .atLeast(1024), mode: .clusterWide,
        summary: "How fast a broker copies the replicas that the balance gives it.")
    package static let balanceCapacityBytes = Setting<Int>(
        "martlet.balance.capacity.bytes", kind: .long, default: "-1", range: .atLeast(-1), mode: .clusterWide,
        summary: "The room that the balance sees on a broker; -1 is the size of its disks.")
    package static let balanceDrain = Setting<String>(
        "martlet.balance.drain", default: "none", range: .oneOf(["none", "leaders", "replicas"]), mode: .perBroker,
        summary: "What the balance keeps away from a broker.")
    package static let balanceExcludedTopics = Setting<[String]>(
        "martlet.balance.excluded.topics", default: "", mode: .clusterWide,
        summary: "Topics that the balance moves only away from lost and drained brokers.")
    package static let balanceIntervalMs = Setting<Int>(
        "martlet.balance.interval.ms", kind: .long, default: "30000", range: .between(100, 3_600_000),
        mode: .clusterWide, summary: "How often brokers report their load, and the balance plans.")
    package static let maxBalanceMoves = Setting<Int>(
        "martlet.balance.moves.max", default: "4", range: .between(1, 1000), mode: .clusterWide,
        summary: "Replicas that the balance copies at the same time, and leaders that it moves in a second.")
    package static let balanceReplaceAfterMs = Setting<Int>(
        "martlet.balance.replace.after.ms", kind: .long, default: "1800000", range: .between(-1, 31_536_000_000),
        mode: .clusterWide,
        summary: "For how long a broker may be down before the balance gives its replicas to others; -1 is for ever.")
    package static let balanceStayMs = Setting<Int>(
        "martlet.balance.stay.ms", kind: .long, default: "86400000", range: .between(0, 31_536_000_000),
        mode: .clusterWide,
        summary: "For how long the balance does not move again what it has moved, while the brokers stay the same.")
    package static let balanceTolerancePercent = Setting<Int>(
        "martlet.balance.tolerance.percent", default: "10", range: .between(1, 100), mode: .clusterWide,
        summary: """
            By how many percent of the average the use of two disks may differ; the load of leaders may differ twice \
            as much.
            """)
    package static let delayMaxMs = Setting<Int>(
        "martlet.delay.max.ms", kind: .long, default: "31622400000", range: .between(0, 315_360_000_000),
        summary: "The longest time that a record may ask to wait. Each day on which records are due has a topic.")
    package static let delayTopicMinIsr = Setting<Int>(
        "martlet.delay.topic.min.isr", default: "2", range: .atLeast(1),
        summary: "The setting min.insync.replicas of new topics for delayed records.")
    package static let delayTopicNumPartitions = Setting<Int>(
        "martlet.delay.topic.num.partitions", default: "4", range: .between(1, 1000),
        summary: "The partitions of new topics for delayed records.")
    package static let delayTopicReplicationFactor = Setting<Int>(
        "martlet.delay.topic.replication.factor", default: "3", range: .between(1, 32767),
        summary: "The replicas of new topics for delayed records; by default no more than there are brokers.")
    package static let amqpListeners = Setting<[String]>(
        "martlet.amqp.listeners", default: "AMQP://127.0.0.1:5672",
        summary: """
            The addresses for clients of AMQP 0-9-1, AMQP://HOST:PORT or with TLS AMQPS://HOST:PORT; without a value \
            there is none.
            """)
    package static let amqpDefaultUser = Setting<String>(
        "martlet.amqp.default.user", default: "guest",
        summary: """
            The AMQP user that needs no account, and has all permissions unless there is an authorizer. Empty disables \
            it. A secured node has it only if this setting or its password is set explicitly.
            """)
    package static let amqpDefaultPassword = Setting<String>(
        "martlet.amqp.default.password", kind: .password, default: "guest",
        summary: "The password of martlet.amqp.default.user.")
    package static let amqpDefaultVhost = Setting<String>(
        "martlet.amqp.default.vhost", default: "/",
        summary: "A virtual host of AMQP that exists beside /, though nobody has added it.")
    package static let amqpGuestRemote = Setting<Bool>(
        "martlet.amqp.guest.remote", default: "false",
        summary: "Whether the user guest of AMQP may log in from other machines.")
    package static let amqpConsumerTimeoutMs = Setting<Int>(
        "martlet.amqp.consumer.timeout.ms", kind: .long, default: "1800000", range: .atLeast(0),
        summary: "For how long a channel of AMQP may hold a message before it is closed; 0 is for ever.")
    package static let amqpLingerMs = Setting<Int>(
        "martlet.amqp.linger.ms", default: "40", range: .between(0, 1000),
        summary: """
            For how long at most the messages of a fast stream of AMQP publishes wait for further ones, to share a \
            write and a sync.
            """)
    package static let amqpQueuesMaxBytes = Setting<Int>(
        "martlet.amqp.queues.max.bytes", kind: .long, default: "0", range: .atLeast(0),
        summary: """
            The memory for messages in temporary AMQP queues and open transactions, at which publishers wait; 0 is an \
            eighth of what the node may use.
            """)
    package static let managementListener = Setting<String>(
        "martlet.management.listener", default: "http://127.0.0.1:15672",
        summary: """
            The address of RabbitMQ's management API, http://HOST:PORT; without a value there is none. A node without \
            AMQP listeners has it only if it is set.
            """)
    package static let console = Setting<String>(
        "martlet.console", default: "local", range: .oneOf(["local", "all", "off"]),
        summary: """
            Where people get the console: local for an admin listener on this machine's own address alone, all for any \
            address, off for nowhere.
            """)
    package static let consoleListener = Setting<String?>(
        "martlet.console.listener",
        summary: "The listener at which the console connects and its users log in; by default one with passwords.")
    package static let auditLog = Setting<String>(
        "martlet.audit.log", default: "",
        summary: """
            The file for what clients were allowed and refused, or stderr; without a value refusals go to stderr.
            """)
    package static let diskReserveBytes = Setting<Int>(
        "martlet.disk.reserve.bytes", kind: .long, default: "-1", range: .atLeast(-1),
        summary: """
            With fewer free bytes on a disk, the node rejects producers; -1 means 5 % of the disk, but at most 64 MiB.
            """)
    package static let maxOpenSegments = Setting<Int>(
        "martlet.open.segments.max", default: "4096", range: .atLeast(1),
        summary: "Limit of sealed segments that stay open; each may have three mapped files.")
    package static let diskThrottleBytes = Setting<Int>(
        "martlet.disk.throttle.bytes", kind: .long, default: "-1", range: .atLeast(-1),
        summary: "With fewer free bytes, the node throttles producers; -1 means twice the reserve.")

    static let martletSection: [ConfigurationKey] = [
        threads.key, poolThreads.key, oauthbearerAcceptUnsigned.key, adminListener.key, balance.key,
        balanceBytesPerSecond.key, balanceCapacityBytes.key, balanceDrain.key, balanceExcludedTopics.key,
        balanceIntervalMs.key, maxBalanceMoves.key, balanceReplaceAfterMs.key, balanceStayMs.key,
        balanceTolerancePercent.key, delayMaxMs.key, delayTopicMinIsr.key, delayTopicNumPartitions.key,
        delayTopicReplicationFactor.key, amqpListeners.key, amqpDefaultUser.key, amqpDefaultPassword.key,
        amqpDefaultVhost.key, amqpGuestRemote.key, amqpConsumerTimeoutMs.key, amqpLingerMs.key, amqpQueuesMaxBytes.key,
        managementListener.key, console.key, consoleListener.key, auditLog.key, diskReserveBytes.key,
        maxOpenSegments.key, diskThrottleBytes.key,
    ]
}

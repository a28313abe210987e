import MartletClient
import RunningProgram

/// A broker with the topic `t`, and a client library connected to it.
struct ClientHarness {
    let broker: RunningBroker
    let cluster: Cluster
    private let producer: ClusterProducer

    init(partitions: Int) async throws {
        broker = try RunningBroker([
            "group.initial.rebalance.delay.ms=0", "group.min.session.timeout.ms=100",
            "group.consumer.heartbeat.interval.ms=100",
            "group.consumer.min.heartbeat.interval.ms=100", "group.consumer.assignment.interval.ms=0",
        ])
        cluster = try await Cluster(bootstrap: "127.0.0.1:\(broker.port)")
        try await cluster.createTopic("t", partitions: partitions)
        producer = await cluster.producer()
    }

    /// Writes records to one partition; their values are these numbers as texts.
    func write(_ numbers: Range<Int>, to partition: Int = 0) async throws {
        try await producer.send(
            numbers.map { OutgoingRecord(value: Array("\($0)".utf8), partition: partition) }, to: "t")
    }

    /// Options of a member that begins with the first record and, without `commitInterval`, commits only on request.
    func options(_ groupProtocol: GroupOptions.GroupProtocol = .classic, commitInterval: Duration? = nil)
        -> GroupOptions
    {
        var options = GroupOptions()
        options.groupProtocol = groupProtocol
        options.offsetReset = .earliest
        options.commitInterval = commitInterval
        options.heartbeatInterval = .milliseconds(100)
        options.sessionTimeout = .seconds(20)
        return options
    }

    /// The committed offsets of group `g` by partition, as `martlet offsets` prints them.
    func committed() throws -> [Int: Int] {
        let run = try broker.martlet("offsets", "-g", "g", "--sample", "0", "--no-headers")
        var offsets: [Int: Int] = [:]
        for line in run.lines {
            let cells = line.split(separator: " ")
            if cells.count > 3, let partition = Int(cells[2]), let offset = Int(cells[3]) {
                offsets[partition] = offset
            }
        }
        return offsets
    }
}

extension GroupEvent {
    var record: IncomingRecord? { if case .record(let record) = self { record } else { nil } }
}

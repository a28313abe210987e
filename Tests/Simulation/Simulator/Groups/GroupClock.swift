// Sets a broker's wall clock decades ahead for a few seconds: while it runs, right after it loads its groups, and
// across one and two restarts. Committed offsets and idle producer state must survive, although they appear older than
// any retention.

import Basics
import Broker
import Bytes
import KafkaProtocol
import Records

package final class GroupClock {
    /// Forty years.
    private static let jump: Int64 = 40 * 365 * 86_400_000

    private let simulator = Simulator(seed: 5)
    private let internet: VirtualInternet
    private let machine: Machine
    private var peer: Peer

    private init() {
        internet = VirtualInternet(simulator)
        machine = Machine(
            simulator, internet: internet,
            settings: [
                ("offsets.retention.check.interval.ms", "500"), ("offsets.topic.num.partitions", "1"),
                ("producer.id.expiration.check.interval.ms", "500"),
            ])
        peer = Peer("peer", simulator: simulator, internet: internet)
    }

    /// What is committed at the end of each step: 7 each time, if nothing is lost.
    package static func committed() -> [String: Int64?] {
        let scenario = GroupClock()
        var found: [String: Int64?] = [:]
        scenario.start()
        scenario.prepare()
        found["at first"] = scenario.offset()
        scenario.machine.wallClockJump = jump
        scenario.pass(seconds: 6)
        found["while the clock is wrong"] = scenario.offset()
        scenario.machine.wallClockJump = 0
        scenario.pass(seconds: 2)
        found["when it is right again"] = scenario.offset()
        scenario.machine.kill(power: false)
        scenario.start()
        found["after a restart"] = scenario.offset()
        scenario.machine.wallClockJump = jump
        scenario.pass(seconds: 6)
        found["while it is wrong right after a load"] = scenario.offset()
        scenario.machine.kill(power: false)
        scenario.start()
        scenario.pass(seconds: 6)
        found["after a start with a wrong clock"] = scenario.offset()
        scenario.machine.kill(power: false)
        scenario.start()
        scenario.pass(seconds: 6)
        found["after another start with a wrong clock"] = scenario.offset()
        scenario.machine.wallClockJump = 0
        scenario.pass(seconds: 2)
        found["at last"] = scenario.offset()
        return found
    }

    /// Returns the offsets acknowledged for the same batch before and after the jump. They differ if the broker expired
    /// the producer.
    package static func repeated() -> [Int64?] {
        let scenario = GroupClock()
        scenario.start()
        scenario.prepare()
        var found = [scenario.produce()]
        scenario.machine.wallClockJump = jump
        scenario.pass(seconds: 2)
        found.append(scenario.produce())
        return found
    }

    private func produce() -> Int64? {
        var builder = RecordBatchBuilder()
        builder.producerId = 5
        builder.producerEpoch = 0
        builder.baseSequence = 0
        builder.append(timestamp: VirtualClock(simulator: simulator).wallClock, key: nil, value: ByteSlice([1]))
        guard let batch = try? builder.finish() else { return nil }
        let request = ProduceRequest {
            $0.acks = -1
            $0.timeoutMs = 5000
            $0.topicData = [
                ProduceRequest.TopicProduceData {
                    $0.name = "t"
                    $0.partitionData = [ProduceRequest.PartitionProduceData { $0.records = .bytes(batch) }]
                }
            ]
        }
        return sendRequest(request, version: 9)?.responses.first?.partitionResponses.first?.baseOffset
    }

    private func pass(seconds: Int64) { _ = simulator.run(seconds: seconds, until: { false }) }

    private func start() {
        machine.start()
        _ = simulator.run(seconds: 30, until: { self.machine.isServing })
        peer = Peer("peer", simulator: simulator, internet: internet)
        var isDone = false
        peer.loop.enter(after: 0) { self.peer.connect { _ in isDone = true } }
        _ = simulator.run(seconds: 10, until: { isDone })
    }

    private func sendRequest<Request: RequestMessage>(_ request: Request, version: Int16) -> Request.Response? {
        var response: Request.Response?
        var isDone = false
        peer.loop.enter(after: 0) {
            self.peer.call(request, version: version) { answer in
                response = answer
                isDone = true
            }
        }
        _ = simulator.run(seconds: 30, until: { isDone })
        return response
    }

    private func prepare() {
        let topic = CreateTopicsRequest.CreatableTopic {
            $0.name = "t"
            $0.numPartitions = 1
            $0.replicationFactor = 1
        }
        _ = sendRequest(CreateTopicsRequest { $0.topics = [topic] }, version: 7)
        _ = sendRequest(FindCoordinatorRequest { $0.coordinatorKeys = ["g"] }, version: 4)
        let commit = OffsetCommitRequest {
            $0.groupId = "g"
            $0.topics = [
                OffsetCommitRequest.OffsetCommitRequestTopic {
                    $0.name = "t"
                    $0.partitions = [OffsetCommitRequest.OffsetCommitRequestPartition { $0.committedOffset = 7 }]
                }
            ]
        }
        for _ in 0..<100 {
            let code = sendRequest(commit, version: 8)?.topics.first?.partitions.first?.errorCode
            if code == ErrorCode.none { return }
            _ = simulator.run(seconds: 1, until: { false })
        }
    }

    private func offset() -> Int64? {
        let request = OffsetFetchRequest {
            $0.groupId = "g"
            $0.topics = [
                OffsetFetchRequest.OffsetFetchRequestTopic {
                    $0.name = "t"
                    $0.partitionIndexes = [0]
                }
            ]
        }
        for _ in 0..<100 {
            let response = sendRequest(request, version: 7)
            if let response, response.errorCode == .none {
                return response.topics.first?.partitions.first?.committedOffset
            }
            _ = simulator.run(seconds: 1, until: { false })
        }
        return nil
    }
}

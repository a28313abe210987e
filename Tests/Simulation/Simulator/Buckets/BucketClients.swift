// The producer and consumer of `BucketScenario`. The consumer repeatedly reads the whole log.

import Basics
import Bytes
import KafkaProtocol
import Records

final class BucketClients {
    private let cluster: QueueCluster
    private let oracle: BucketOracle
    var isProducing = true
    var isReading = true
    var acks: Int16 = -1
    private var sentCount = 0
    private var next = Offset.zero
    /// How often the reader has reached the end.
    private(set) var passCount = 0

    init(_ cluster: QueueCluster, oracle: BucketOracle) {
        self.cluster = cluster
        self.oracle = oracle
    }

    private var simulator: Simulator { cluster.simulator }

    func begin() {
        produce()
        read()
    }

    /// Sends a request to the leader. `completion` gets nil without a response in time.
    private func sendRequest<Request: RequestMessage>(
        _ request: Request, version: Int16, completion: @escaping (Request.Response?, Machine) -> Void
    ) {
        let machine = cluster.leader(of: BucketScenario.topic) ?? cluster.brokers[0]
        let peer = cluster.peer("client", to: machine)
        var isOver = false
        let finish = { (response: Request.Response?) in
            guard !exchange(&isOver, with: true) else { return }
            peer.close()
            completion(response, machine)
        }
        peer.loop.enter(after: 2_000_000_000) { finish(nil) }
        peer.loop.enter(after: 0) {
            peer.connect { _ in isOver ? peer.close() : peer.call(request, version: version, completion: finish) }
        }
    }

    private func produce() {
        guard isProducing else { return simulator.after(100_000_000, action: produce) }
        var builder = RecordBatchBuilder()
        let values = (0..<simulator.number(in: 1...3)).map { "record \(sentCount + $0)" }
        sentCount += values.count
        for value in values {
            builder.append(
                timestamp: VirtualClock(simulator: simulator).wallClock, key: nil, value: ByteSlice(value.utf8),
                headers: [])
        }
        let acks = acks
        sendRequest(
            DelayScenario.request(builder.finishUncompressed(), to: BucketScenario.topic, acks: acks), version: 9
        ) {
            [self] response, _ in
            if let result = response?.responses.first?.partitionResponses.first, !result.errorCode.isError, acks == -1 {
                for (offset, value) in zip(result.baseOffset..., values) { oracle.acknowledged[offset] = value }
            }
            simulator.after(simulator.delay(upTo: 500_000), action: produce)
        }
    }

    private func read() {
        guard isReading else {
            next = .zero
            return simulator.after(100_000_000, action: read)
        }
        let offset = max(next, oracle.deletedEnd)
        let partition = FetchRequest.FetchPartition {
            $0.fetchOffset = offset.rawValue
            $0.partitionMaxBytes = 10_000
        }
        let request = FetchRequest {
            $0.maxWaitMs = 500
            $0.minBytes = 1
            $0.maxBytes = 10_000
            $0.topics = [
                .init {
                    $0.topic = BucketScenario.topic
                    $0.partitions = [partition]
                }
            ]
        }
        sendRequest(request, version: 10) { [self] response, machine in
            let data = response?.responses.first?.partitions.first
            if let data, isReading { handle(data, at: offset, machine: machine) }
            simulator.after(
                data?.errorCode == ErrorCode.none ? simulator.delay(upTo: 100_000) : 300_000_000, action: read)
        }
    }

    private func handle(_ data: FetchResponse.PartitionData, at offset: Offset, machine: Machine) {
        switch data.errorCode {
        case .none:
            next = oracle.check(data.records.slice ?? .empty, at: offset, from: BucketOracle.replica(on: machine))
            if next.rawValue >= data.highWatermark {
                next = .zero
                passCount += 1
            }
        case .offsetOutOfRange where offset >= oracle.deletedEnd, .corruptMessage:
            oracle.recordViolation("a reader at \(offset) gets \(data.errorCode) from \(machine.name)")
        default: break
        }
    }
}

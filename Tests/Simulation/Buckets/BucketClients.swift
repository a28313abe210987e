// A producer and a reader in a world of buckets. The reader goes through the whole log again and again.

import Basics
import Bytes
import Records
import WireProtocol

final class BucketClients {
    private let cluster: QueueCluster
    private let oracle: BucketOracle
    var (isProducing, isReading) = (true, true)
    var acks: Int16 = -1
    private var sentCount = 0
    private var next = Offset.zero
    /// How often the reader has reached the end.
    private(set) var passCount = 0

    init(_ cluster: QueueCluster, _ oracle: BucketOracle) { (self.cluster, self.oracle) = (cluster, oracle) }

    private var world: World { cluster.world }

    func begin() {
        produce()
        read()
    }

    /// Sends a request to the leader. `then` gets nil without a response in time.
    private func ask<Request: RequestMessage>(
        _ request: Request, version: Int16, then: @escaping (Request.Response?, Machine) -> Void
    ) {
        let machine = cluster.leader(of: BucketWorld.topic) ?? cluster.brokers[0]
        let peer = cluster.peer("client", to: machine)
        var isOver = false
        let finish = { (response: Request.Response?) in
            guard !exchange(&isOver, with: true) else { return }
            peer.close()
            then(response, machine)
        }
        peer.loop.enter(after: 2_000_000_000) { finish(nil) }
        peer.loop.enter(after: 0) { peer.connect { _ in isOver ? peer.close() : peer.call(request, version: version, finish) } }
    }

    private func produce() {
        guard isProducing else { return world.after(100_000_000, produce) }
        var builder = RecordBatchBuilder()
        let values = (0..<world.number(in: 1...3)).map { "record \(sentCount + $0)" }
        sentCount += values.count
        for value in values {
            builder.append(timestamp: VirtualClock(world: world).wallClock, key: nil, value: ByteSlice(value.utf8), headers: [])
        }
        let acks = acks
        ask(DelayWorld.request(builder.finishPlain(), to: BucketWorld.topic, acks: acks), version: 9) { [self] response, _ in
            if let result = response?.responses.first?.partitionResponses.first, !result.errorCode.isError, acks == -1 {
                for (offset, value) in zip(result.baseOffset..., values) { oracle.acknowledged[offset] = value }
            }
            world.after(world.delay(upTo: 500_000), produce)
        }
    }

    private func read() {
        guard isReading else {
            next = .zero
            return world.after(100_000_000, read)
        }
        let offset = max(next, oracle.deletedEnd)
        let partition = FetchRequest.FetchPartition { ($0.fetchOffset, $0.partitionMaxBytes) = (offset.rawValue, 10_000) }
        let request = FetchRequest {
            ($0.maxWaitMs, $0.minBytes, $0.maxBytes) = (500, 1, 10_000)
            $0.topics = [.init { ($0.topic, $0.partitions) = (BucketWorld.topic, [partition]) }]
        }
        ask(request, version: 10) { [self] response, machine in
            let data = response?.responses.first?.partitions.first
            if let data, isReading { handle(data, at: offset, machine) }
            world.after(data?.errorCode == ErrorCode.none ? world.delay(upTo: 100_000) : 300_000_000, read)
        }
    }

    private func handle(_ data: FetchResponse.PartitionData, at offset: Offset, _ machine: Machine) {
        switch data.errorCode {
        case .none:
            next = oracle.check(data.records.slice ?? .empty, at: offset, from: BucketOracle.replica(on: machine))
            if next.rawValue >= data.highWatermark { (next, passCount) = (.zero, passCount + 1) }
        case .offsetOutOfRange where offset >= oracle.deletedEnd, .corruptMessage:
            oracle.violate("a reader at \(offset) gets \(data.errorCode) from \(machine.name)")
        default: break
        }
    }
}

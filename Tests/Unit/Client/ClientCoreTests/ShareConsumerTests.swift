// Tests the share consumer: its requests, its error handling, and the records it delivers to the application.

import Basics
import Bytes
import ClientCore
import Environment
import KafkaProtocol
import Records
import Testing

@Suite struct ShareConsumerTests {
    private let cluster = FakeCluster()
    private var loop: ManualLoop { cluster.world.loop }

    /// Records the events of a member.
    private final class ShareEventRecorder {
        var records: [AcquiredRecords] = []
        var rejected: [ClosedRange<Int64>] = []
        var lost: [ClosedRange<Int64>] = []
        var failure: ClientError?

        var values: [String] { records.flatMap { $0.read().items.map { $0.record.value?.string ?? "" } } }
    }

    private func member(_ recorder: ShareEventRecorder, _ fill: (inout ShareConsumerSettings) -> Void = { _ in })
        -> ShareConsumer
    {
        var settings = ShareConsumerSettings(group: "g", topics: ["t"])
        settings.maxRecords = 4
        fill(&settings)
        let consumer = ShareConsumer(cluster.client(), settings: settings)
        consumer.onEvent = { event in
            switch event {
            case .records(let records): recorder.records.append(records)
            case .rejected(_, let offsets, _): recorder.rejected += offsets
            case .lost(_, let offsets): recorder.lost += offsets
            case .failed(let error): recorder.failure = error
            case .assigned, .retrying: break
            }
        }
        consumer.start()
        return consumer
    }

    private func acknowledgeAll(
        _ recorder: ShareEventRecorder, _ consumer: ShareConsumer, _ type: AcknowledgementType = .accept
    ) {
        for records in recorder.records {
            for range in records.ranges { consumer.acknowledge(records.id, offsets: range.offsets, type: type) }
        }
    }

    @Test func `acks piggyback on the next fetch, and close ends the session and membership`() throws {
        let shares = FakeShares(cluster, records: 6)
        let recorder = ShareEventRecorder()
        let consumer = member(recorder)
        #expect(loop.advance { recorder.records.count == 1 })
        #expect(recorder.values == ["0", "1", "2", "3"] && recorder.records[0].ranges[0].deliveryCount == 1)
        #expect(shares.epochs == ["1:0"])
        acknowledgeAll(recorder, consumer)
        #expect(loop.advance { recorder.records.count == 2 })
        #expect(shares.epochs.prefix(2) == ["1:0", "1:1"])
        #expect(shares.outcomes == [0: .accept, 1: .accept, 2: .accept, 3: .accept])
        consumer.acknowledge(recorder.records[1].id, offsets: 4...4, type: .reject)
        var isClosed = false
        consumer.close(deadline: loop.now + .seconds(5)) { result in
            if case .success = result { isClosed = true }
        }
        #expect(loop.advance { isClosed })
        #expect(shares.epochs.last == "1:-1" && shares.outcomes[4] == .reject && shares.outcomes[5] == nil)
        #expect(shares.heartbeats.map(\.memberEpoch) == [0, -1])
    }

    @Test func `the record limit is respected, and acks do not wait for a fetch`() throws {
        let shares = FakeShares(cluster, records: 10)
        let recorder = ShareEventRecorder()
        let consumer = member(recorder) { $0.usesRecordLimitMode = true }
        #expect(loop.advance { recorder.records.count == 1 })
        loop.advance(.seconds(3))
        #expect(recorder.values.count == 4 && consumer.unackedCount == 4)
        consumer.setMaxRecords(3)
        consumer.acknowledge(recorder.records[0].id, offsets: 1...1, type: .release)
        #expect(loop.advance(upTo: .seconds(1)) { shares.outcomes == [1: .release] })
        #expect(recorder.records.count == 1)
        consumer.acknowledge(recorder.records[0].id, offsets: 0...3, type: .accept)
        #expect(loop.advance { recorder.records.count == 2 })
        #expect(shares.fetches.last?.maxRecords == 3 && shares.fetches.last?.shareAcquireMode == 1)
        #expect(shares.outcomes == [0: .accept, 1: .release, 2: .accept, 3: .accept])
    }

    @Test func `a lost share session loses its records and a new session starts`() throws {
        let shares = FakeShares(cluster, records: 8)
        let recorder = ShareEventRecorder()
        let consumer = member(recorder)
        #expect(loop.advance { recorder.records.count == 1 })
        shares.sessionError = .shareSessionNotFound
        consumer.acknowledge(recorder.records[0].id, offsets: 0...1, type: .accept)
        #expect(loop.advance { recorder.records.count == 2 })
        #expect(recorder.rejected == [0...1] && recorder.lost == [2...3] && recorder.records[0].lock.isLost)
        #expect(shares.epochs.suffix(2) == ["1:1", "1:0"])
        // The locks of these records have ended.
        consumer.acknowledge(recorder.records[0].id, offsets: 2...3, type: .accept)
        acknowledgeAll(recorder, consumer)
        loop.advance(.seconds(1))
        #expect(Set(shares.outcomes.keys) == [4, 5, 6, 7])
    }

    @Test func `an ack that the broker could not store is retried, and commit waits for it`() throws {
        let shares = FakeShares(cluster, records: 4)
        let recorder = ShareEventRecorder()
        let consumer = member(recorder)
        #expect(loop.advance { recorder.records.count == 1 })
        shares.acknowledgeErrors = [.coordinatorNotAvailable, .coordinatorNotAvailable, .none, .invalidRecordState]
        consumer.acknowledge(recorder.records[0].id, offsets: 0...0, type: .accept)
        var results: [Bool] = []
        let commit = { consumer.commit { results.append((try? $0.get()) != nil) } }
        commit()
        #expect(loop.advance { results == [true] })
        #expect(shares.outcomes == [0: .accept] && recorder.rejected.isEmpty)
        consumer.acknowledge(recorder.records[0].id, offsets: 1...2, type: .accept)
        commit()
        #expect(loop.advance { results == [true, false] })
        #expect(recorder.rejected == [1...2])
        commit()
        #expect(loop.advance { results == [true, false, true] })
    }

    @Test func `locks are renewed during processing up to a time limit`() throws {
        let shares = FakeShares(cluster, records: 2)
        shares.lockTimeoutMs = 10_000
        let recorder = ShareEventRecorder()
        let consumer = member(recorder) { $0.maxLockDuration = .seconds(60) }
        #expect(loop.advance { recorder.records.count == 1 })
        consumer.acknowledge(recorder.records[0].id, offsets: 0...0, type: .accept)
        loop.advance(.seconds(55))
        #expect(recorder.lost.isEmpty && shares.renewals >= 9)
        #expect(loop.advance(upTo: .seconds(20)) { recorder.lost == [1...1] })
        #expect(consumer.unackedCount == 0)
    }

    @Test func `the member follows a leader change and rejoins after removal`() throws {
        let shares = FakeShares(cluster, records: 8)
        let recorder = ShareEventRecorder()
        let consumer = member(recorder)
        #expect(loop.advance { recorder.records.count == 1 })
        cluster.leaders = [2]
        shares.heartbeatErrors = [.unknownMemberId]
        acknowledgeAll(recorder, consumer)
        #expect(loop.advance { recorder.records.count > 1 })
        #expect(shares.epochs.contains("2:0"))
        loop.advance(.seconds(10))
        #expect(shares.heartbeats.map(\.memberEpoch).prefix(3) == [0, 1, 0])
        #expect(Set(shares.heartbeats.map(\.memberId)).count == 1 && recorder.failure == nil)
    }

    @Test func `a member without read permission reports the error and closes`() throws {
        let shares = FakeShares(cluster, records: 1)
        shares.fetchErrors = [.topicAuthorizationFailed]
        let recorder = ShareEventRecorder()
        let consumer = member(recorder)
        #expect(loop.advance { recorder.failure != nil })
        #expect("\(String(describing: recorder.failure))".contains("t-0"))
        #expect(consumer.isClosed && shares.heartbeats.last?.memberEpoch == -1)
    }

    @Test func `only acquired offsets are returned, and those without a record are gaps`() {
        let lock = RecordLock()
        let bytes = FakeShares.batch(from: 0, count: 5).array + FakeShares.batch(from: 8, count: 2).array
        var damaged = FakeShares.batch(from: 10, count: 3).array
        damaged[damaged.count - 1] ^= 1
        let records = AcquiredRecords(
            id: 1, partition: TopicPartition("t", 0),
            ranges: [.init(offsets: 1...2, deliveryCount: 1), .init(offsets: 4...11, deliveryCount: 2)], lock: lock,
            batches: ByteSlice(bytes + damaged))
        let content = records.read()
        #expect(content.items.map(\.record.offset.rawValue) == [1, 2, 4, 8, 9])
        #expect(content.items.map(\.deliveryCount) == [1, 1, 2, 2, 2])
        #expect(content.gaps == [5...7])
        #expect(content.corruptRanges.map(\.offsets) == [10...11])
    }
}

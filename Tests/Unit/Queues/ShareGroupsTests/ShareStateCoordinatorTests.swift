import Basics
import CoordinatorKit
import KafkaProtocol
import ShareGroups
import Testing

/// Tests epoch fencing, state writes and log pruning in the share coordinator.
@Suite struct ShareStateCoordinatorTests {
    private func initialized(at start: Int64? = nil, _ settings: ShareStateSettings = ShareStateSettings()) -> Harness {
        var harness = Harness(settings)
        harness.initialize(at: start)
        return harness
    }

    // MARK: Epochs

    @Test func `reads and writes require an initialized partition`() {
        var harness = Harness()
        #expect(harness.read()?.code == .invalidRequest)
        #expect(harness.write()?.code == .invalidRequest)
        #expect(harness.initialize() == .done)
        #expect(harness.read()?.stateWithoutCheckpoint == ShareState(stateEpoch: 1, startOffset: nil))
    }

    @Test func `a new leader fences the previous leader`() {
        var harness = initialized()
        harness.read(leaderEpoch: 4)
        #expect(harness.write(leaderEpoch: 4) == .done)
        harness.read(leaderEpoch: 5)
        #expect(harness.write(leaderEpoch: 4)?.code == .fencedLeaderEpoch)
        #expect(harness.read(leaderEpoch: 4)?.code == .fencedLeaderEpoch)
        #expect(harness.reloaded().states[Harness.key]?.leaderEpoch == 5)
    }

    @Test func `reinitialization fences writes with the previous state epoch`() {
        var harness = initialized()
        harness.read(leaderEpoch: 3)
        harness.write([.init(5...9, .acknowledged)], start: 2, completeCount: 5, leaderEpoch: 3)
        #expect(harness.initialize(epoch: 2, at: 0) == .done)
        #expect(harness.write(leaderEpoch: 3)?.code == .fencedStateEpoch)
        let state = harness.read(leaderEpoch: 3)?.stateWithoutCheckpoint
        #expect(state == ShareState(stateEpoch: 2, startOffset: 0, completeCount: 0))
        #expect(harness.read(leaderEpoch: 2)?.code == .fencedLeaderEpoch)
        #expect(harness.initialize(epoch: 1)?.code == .fencedStateEpoch)
    }

    @Test func `a repeated initialization writes nothing`() {
        var harness = initialized(at: 3)
        let count = harness.log.count
        #expect(harness.initialize(at: 3) == .done)
        harness.write(start: 20)
        // The first call is repeated after the group has advanced.
        #expect(harness.initialize(at: 3) == .done)
        #expect(harness.initialize() == .done)
        #expect(harness.log.count == count + 1 && harness.states[Harness.key]?.state.startOffset == 20)
    }

    @Test func `negative epochs are rejected`() {
        var harness = initialized()
        #expect(harness.write(epoch: -1)?.code == .invalidRequest)
        #expect(harness.write(leaderEpoch: -1)?.code == .invalidRequest)
        #expect(harness.read(leaderEpoch: -1)?.code == .invalidRequest)
        #expect(harness.initialize(epoch: -1)?.code == .invalidRequest)
    }

    // MARK: Writes

    @Test func `a late write changes neither the start offset nor the completed record count`() {
        var harness = initialized()
        harness.write([.init(12...14, .acknowledged)], start: 10, completeCount: 3)
        harness.write(start: 8, completeCount: 5)
        #expect(harness.states[Harness.key]?.state.startOffset == 10)
        #expect(harness.states[Harness.key]?.state.completeCount == 3)
        harness.write(start: 10, completeCount: 1)
        #expect(harness.states[Harness.key]?.state.completeCount == 3)
        harness.write(start: 11, completeCount: 2)
        #expect(harness.states[Harness.key]?.state.completeCount == 2)
    }

    @Test func `share state survives a failover`() {
        var settings = ShareStateSettings()
        settings.updatesPerSnapshot = 3
        var harness = initialized(at: 0, settings)
        for offset in Int64(0)..<20 {
            harness.write([.init(offset...offset, offset % 3 == 0 ? .available : .acknowledged)], start: offset / 2)
            #expect(harness.reloaded(settings).states == harness.states)
        }
        let snapshots = harness.log.filter { if case .snapshot = $0 { true } else { false } }
        #expect(snapshots.count == 6)
    }

    @Test func `deleted state stays deleted after a failover`() {
        var harness = initialized()
        #expect(harness.delete() == .done)
        #expect(harness.delete() == .done)
        #expect(harness.read()?.code == .invalidRequest)
        #expect(harness.reloaded().states.isEmpty)
    }

    @Test func `share state of deleted topics is removed`() {
        var harness = initialized()
        let other = SharePartitionKey(groupId: "workers", topicId: Uuid(high: 3, low: 4), partition: 0)
        harness.initialize(other)
        harness.perform { core, token, moment in
            var result = core.removeTopics(moment) { $0 == Harness.topic }
            result.respond(token, reply: .done)
            return result
        }
        #expect(harness.states.keys.elementsEqual([other]))
        #expect(harness.reloaded().states == harness.states)
    }

    // MARK: Pruning

    @Test func `unneeded log records are pruned`() {
        var settings = ShareStateSettings()
        settings.updatesPerSnapshot = 10
        var harness = initialized(at: 0, settings)
        for offset in Int64(0)..<25 { harness.write([.init(offset...offset, .acknowledged)]) }
        harness.wait(.seconds(301))
        #expect(harness.start > 0)
        #expect(harness.log.count < 26)
        #expect(harness.reloaded(settings).states == harness.states)
    }

    @Test func `an idle share partition does not block pruning`() {
        var harness = Harness()
        for partition in Int32(0)..<1200 {
            harness.initialize(SharePartitionKey(groupId: "quiet", topicId: Harness.topic, partition: partition))
        }
        harness.initialize()
        for _ in 0..<3 {
            harness.wait(.seconds(301))
            harness.write()
        }
        #expect(harness.start >= 1201)
        #expect(harness.reloaded().states == harness.states)
    }

    @Test func `an idle coordinator writes nothing`() {
        var harness = initialized()
        harness.wait(.seconds(1000))
        let end = harness.start + harness.log.count
        harness.wait(.seconds(10_000))
        #expect(harness.start + harness.log.count == end)
    }

    /// Rewriting many old snapshots can take several batches, and only some of them may survive a crash.
    @Test func `no batch that may still be needed is pruned`() {
        var harness = Harness(maxBatchBytes: 400)
        for round in Int32(1)...4 {
            for partition in Int32(0)..<20 {
                harness.initialize(
                    SharePartitionKey(groupId: "g", topicId: Harness.topic, partition: partition), epoch: round, at: 0)
            }
            harness.wait(.seconds(700))
            #expect(harness.reloaded().states == harness.states)
        }
        #expect(harness.start > 0)
    }

    @Test func `persisted state fits a full window with any mix of record states`() throws {
        var settings = ShareStateSettings()
        settings.maxRecordBytes = 20_000
        var states = Harness(settings)
        states.initialize(at: 0)
        let members = SharePartitionHarness {
            $0.maxUnfinished = settings.maxUnfinished
            $0.retry = .levels([.seconds(3600)])
        }
        for holder in Int32(1)...50 {
            for offset in members.acquire(holder).flatMap({ $0.first...$0.last }) {
                try members.ack([.accept, .release, .reject][Int(offset % 3)], offset...offset, holder)
            }
            guard let write = members.window.beginWrite(members.moment) else { break }
            #expect(states.write(write.batches, start: write.startOffset, completeCount: write.completeCount) == .done)
            _ = members.window.finishWrite(isStored: true, moment: members.moment)
        }
        #expect(states.states[Harness.key]?.state.packed == nil)
        #expect(members.window.counts.delayed == settings.maxUnfinished)
    }
}

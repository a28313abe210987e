import Basics
import CoordinatorKit
import ShareGroups
import Testing

/// Tests a share partition in which the AMQP cursor holds many records.
@Suite struct LargeWindowTests {
    private func holding(_ count: Int64) -> SharePartitionHarness {
        let harness = SharePartitionHarness {
            $0.maxInFlight = 20
            $0.maxUnfinished = 100
        }
        harness.window.allowsPackedState = true
        for offset in 0..<count { _ = harness.window.acquireForCursor(offset) }
        return harness
    }

    @Test(arguments: 0..<3) func `random changes survive partial and failed writes`(seed: Int) throws {
        var random = SeededRandom(seed: UInt64(seed))
        let harness = holding(6000)
        var settings = ShareStateSettings()
        settings.maxRecordBytes = 8192
        var coordinator = Harness(settings)
        coordinator.initialize(at: 0)
        func write() {
            guard let write = harness.window.beginWrite(harness.moment, maxRuns: 100) else { return }
            #expect(write.batches.count <= 100)
            let isStored = Int.random(in: 0..<5, using: &random) > 0
            if isStored { coordinator.write(write.batches, start: write.startOffset) }
            _ = harness.window.finishWrite(isStored: isStored, moment: harness.moment)
        }
        var unacked = Set(Int64(0)..<6000)
        var requeueCount: Int16 = 0
        while !unacked.isEmpty {
            for (index, offset) in unacked.sorted().shuffled(using: &random).enumerated() {
                if index % 3 == 2 {
                    harness.window.release(held: [offset...offset], wereSent: true, moment: harness.moment)
                    _ = harness.window.acquireForCursor(offset)
                } else {
                    harness.window.finish(held: [offset...offset], cause: nil)
                    unacked.remove(offset)
                }
                harness.window.requestWrite()
                if index % 300 == 0 { write() }
            }
            requeueCount += 1
            while harness.window.needsWrite { write() }
            #expect(harness.window.counts.heldByCursor == unacked.count)
            let stored = try #require(coordinator.states[Harness.key]?.state)
            let restored = SharePartition(
                stored, startOffset: stored.startOffset ?? 0, settings: ShareSettings(), moment: harness.moment)
            #expect(restored.counts.unfinished == unacked.count && stored.startOffset == unacked.min() ?? 6000)
            #expect(unacked.allSatisfy { restored.state(of: $0)?.deliveryCount == requeueCount })
        }
    }

    @Test func `records held by the cursor leave the in-flight limit to members`() {
        #expect(holding(500).fetch(1) == ["500-519 x1"])
        let limited = holding(90)
        limited.window.allowsPackedState = false
        #expect(limited.fetch(1) == ["90-99 x1"])
    }

    @Test func `a partial write includes every acknowledgement of a member`() throws {
        let harness = holding(500)
        harness.window.finish(held: (Int64(1)..<200).map { 2 * $0...2 * $0 }, cause: nil)
        _ = harness.fetch(1)
        try harness.ack(.accept, 500...509, 1)
        let write = harness.window.beginWrite(harness.moment, maxRuns: 10)
        #expect(write?.batches.count == 11 && write?.batches.last == ShareStateBatch(500...509, .acknowledged))
        #expect(harness.window.isWritePassIncomplete)
    }

    @Test func `a failed write keeps the requeue count of a reacquired record`() {
        let harness = holding(1)
        harness.window.release(held: [0...0], wereSent: true, moment: harness.moment)
        _ = harness.window.acquireForCursor(0)
        harness.window.requestWrite()
        harness.store(isStored: false)
        #expect(harness.store()?.batches == [ShareStateBatch(0...0, .available, 1)])
    }
}

import MartletClient
import Testing

/// Tests consumer group membership through the public API.
@Suite struct GroupMemberTests {
    private static let protocols = [GroupOptions.GroupProtocol.classic, .broker]

    /// The offset of the first record that a new member of `g` gets.
    private func next(_ harness: ClientHarness, _ groupProtocol: GroupOptions.GroupProtocol) async throws -> Int64? {
        let member = await harness.cluster.join("g", topics: ["t"], harness.options(groupProtocol))
        var offset: Int64?
        for try await event in member {
            guard let record = event.record else { continue }
            offset = record.offset
            break
        }
        await member.close()
        return offset
    }

    @Test(arguments: protocols)
    func `a record is committed only after the loop body completes`(groupProtocol: GroupOptions.GroupProtocol)
        async throws
    {
        let harness = try await ClientHarness(partitions: 1)
        // The records are in one batch.
        try await harness.write(0..<100)
        let member = await harness.cluster.join(
            "g", topics: ["t"], harness.options(groupProtocol, commitInterval: .seconds(3600)))
        for try await event in member {
            guard let record = event.record else { continue }
            guard record.offset == 41 else { continue }
            try await member.commit()
            #expect(try harness.committed() == [0: 41])
            break
        }
        // `close` commits, but not the record whose body did not complete.
        await member.close()
        #expect(try harness.committed() == [0: 41])
        #expect(try await next(harness, groupProtocol) == 41)
    }

    @Test func `the loop body can commit its current record`() async throws {
        let harness = try await ClientHarness(partitions: 1)
        try await harness.write(0..<10)
        let member = await harness.cluster.join("g", topics: ["t"], harness.options())
        for try await event in member {
            guard let record = event.record, record.offset == 4 else { continue }
            try await member.commit(through: record)
            break
        }
        #expect(try harness.committed() == [0: 5])
        await member.close()
        #expect(try await next(harness, .classic) == 5)
    }

    @Test func `a new loop resumes at the first unfinished record`() async throws {
        struct InjectedError: Error {}
        let harness = try await ClientHarness(partitions: 1)
        try await harness.write(0..<10)
        let member = await harness.cluster.join("g", topics: ["t"], harness.options())
        await #expect(throws: InjectedError.self) {
            for try await event in member where event.record?.offset == 3 { throw InjectedError() }
        }
        var rest: [Int64] = []
        for try await event in member {
            guard let record = event.record else { continue }
            rest.append(record.offset)
            if record.offset == 9 { break }
        }
        #expect(rest == Array(3..<10))
        await member.close()
    }

    @Test(arguments: protocols)
    func `a mid-batch rebalance causes no gaps or duplicates`(
        groupProtocol: GroupOptions.GroupProtocol
    ) async throws {
        let harness = try await ClientHarness(partitions: 2)
        try await harness.write(0..<1000, to: 0)
        try await harness.write(0..<1000, to: 1)
        let options = harness.options(groupProtocol, commitInterval: .seconds(3600))
        let first = await harness.cluster.join("g", topics: ["t"], options)
        var second: GroupMember?
        var seen: [PartitionName: [Int64]] = [:]
        var given: Set<PartitionName> = []
        var produced = 1000
        for try await event in first {
            switch event {
            case .assigned: break
            case .record(let record):
                let partition = PartitionName(record.topic, record.partition)
                #expect(!given.contains(partition), "\(partition) is read by another member")
                seen[partition, default: []].append(record.offset)
                if second == nil { second = await harness.cluster.join("g", topics: ["t"], options) }
                // More records keep the first member reading until the second has joined.
                for partition in 0..<2 { try await harness.write(produced..<produced + 1, to: partition) }
                produced += 1
            case .revoked(let partitions, let isLost):
                #expect(!isLost)
                given.formUnion(partitions)
            }
            if !given.isEmpty { break }
        }
        await first.close()
        let successor = try #require(second)
        for try await event in successor {
            guard let record = event.record else { continue }
            seen[PartitionName(record.topic, record.partition), default: []].append(record.offset)
            if (0..<2).allSatisfy({ seen[PartitionName("t", $0)]?.count ?? 0 >= produced }) { break }
        }
        await successor.close()
        for partition in 0..<2 { #expect(seen[PartitionName("t", partition)] == Array(0..<Int64(produced))) }
    }

    @Test func `a member is notified of a lost partition and gets no more of its records`() async throws {
        let harness = try await ClientHarness(partitions: 1)
        try await harness.write(0..<100)
        // The member sends no heartbeat within its session timeout.
        var silent = harness.options()
        silent.sessionTimeout = .seconds(1)
        silent.heartbeatInterval = .seconds(3600)
        let first = await harness.cluster.join("g", topics: ["t"], silent)
        var seen: [Int64] = []
        var lost: [PartitionName] = []
        for try await event in first {
            switch event {
            case .assigned: break
            case .revoked(let partitions, let isLost): if isLost { lost = partitions }
            case .record(let record):
                seen.append(record.offset)
                guard record.offset == 10 else { continue }
                #expect(try await next(harness, .classic) == 0)
                let refusal = await #expect(throws: ClusterError.self) { try await first.commit() }
                #expect(refusal?.code == 25)
                // The member has joined again meanwhile; this loop has not seen the loss yet.
                let later = await #expect(throws: ClusterError.self) { try await first.commit() }
                #expect(later?.code == 22)
                let through = await #expect(throws: ClusterError.self) { try await first.commit(through: record) }
                #expect(through?.code == 22)
            }
            if !lost.isEmpty { break }
        }
        #expect(lost == [PartitionName("t", 0)] && seen == Array(0...10))
        await first.close()
    }

    @Test func `a cancelled member does not commit its current record`() async throws {
        let harness = try await ClientHarness(partitions: 1)
        try await harness.write(0..<10)
        let member = await harness.cluster.join("g", topics: ["t"], harness.options(commitInterval: .seconds(3600)))
        let (seen, report) = AsyncStream.makeStream(of: Int64.self)
        let task = Task {
            for try await event in member {
                guard let record = event.record else { continue }
                report.yield(record.offset)
                if record.offset == 5 { unsafe withUnsafeCurrentTask { unsafe $0?.cancel() } }
            }
            report.finish()
        }
        #expect(await seen.reduce(into: []) { $0.append($1) } == Array(0...5))
        try await task.value
        await member.close()
        #expect(try harness.committed() == [0: 5])
    }

    @Test func `a member that waits can be cancelled`() async throws {
        let harness = try await ClientHarness(partitions: 1)
        let member = await harness.cluster.join("g", topics: ["t"], harness.options())
        let (seen, report) = AsyncStream.makeStream(of: Bool.self)
        let task = Task { for try await _ in member { report.yield(true) } }
        for await _ in seen { break }
        task.cancel()
        try await task.value
        await member.close()
    }

    @Test func `reading continues at the seek offset`() async throws {
        let harness = try await ClientHarness(partitions: 1)
        try await harness.write(0..<10)
        let member = await harness.cluster.join("g", topics: ["t"], harness.options(commitInterval: .seconds(3600)))
        var read: [Int64] = []
        for try await event in member {
            guard let record = event.record else { continue }
            read.append(record.offset)
            if read == [0, 1, 2] { await member.seek(PartitionName("t", 0), to: 8) }
            if record.offset == 9 { break }
        }
        #expect(read == [0, 1, 2, 8, 9])
        await member.close()
        #expect(try harness.committed() == [0: 9])
    }
    @available(*, deprecated)
    @Test func `the deprecated options set the same values as the new ones`() {
        var old = GroupOptions()
        #expect(old.agreement == .classic && old.beginning == .latest)
        let agreement = GroupOptions.Agreement.broker
        let beginning = GroupOptions.Beginning.earliest
        old.agreement = agreement
        old.beginning = beginning
        #expect(old.groupProtocol == .broker && old.offsetReset == .earliest)
        var new = GroupOptions()
        new.groupProtocol = .broker
        new.offsetReset = .none
        #expect(new.agreement == .broker && new.beginning == .none)
    }

    @available(*, deprecated)
    @Test(arguments: [false, true])
    func `pause and resume work through the current and deprecated APIs`(isOld: Bool) async throws {
        let harness = try await ClientHarness(partitions: 2)
        let member = await harness.cluster.join("g", topics: ["t"], harness.options())
        let paused = PartitionName("t", 0)
        let other = PartitionName("t", 1)
        var read: [Int] = []
        for try await event in member {
            switch event {
            case .assigned:
                if isOld { member.setPaused(paused, true) } else { member.pause(paused) }
                // `seek` completes after the pause: the event loop handles the calls in order.
                await member.seek(other, to: 0)
                try await harness.write(0..<1, to: 0)
                try await harness.write(0..<1, to: 1)
            case .record(let record):
                read.append(record.partition)
                if isOld { member.setPaused(paused, false) } else { member.resume(paused) }
            case .revoked: break
            }
            if read.count == 2 { break }
        }
        #expect(read == [1, 0])
        await member.close()
    }
}

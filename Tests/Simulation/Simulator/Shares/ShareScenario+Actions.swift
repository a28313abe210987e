// The actions of members, leaders and the state store in `ShareScenario`.

import Basics
import CoordinatorKit
import Records
import ShareGroups

extension ShareScenario {
    // MARK: Members

    func fetch(_ index: Int) {
        let limits = ShareAcquireLimits(
            maxRecords: number(in: 1...30), batchSize: number(in: 1...30), isExact: chance(40))
        let ranges =
            settings.ordersByKeyOrPriority ? fetchInOrder(index, limits: limits) : fetchNext(index, limits: limits)
        let until = now + settings.lockDuration
        for range in ranges {
            for offset in range.first...range.last {
                // A marker between two records of one transaction is no record.
                oracle.deliver(offset, to: members[index].number, at: now, until: until, log: log)
                members[index].records.append(offset)
            }
        }
        record("member \(members[index].number) got \(ranges.map { "\($0.first)-\($0.last)x\($0.deliveryCount)" })")
    }

    private func fetchNext(_ index: Int, limits: ShareAcquireLimits) -> [ShareAcquiredRange] {
        var selection = ShareSelection(limits, settings: settings)
        var next = window.startOffset
        while !selection.isComplete, let (first, last) = window.deliverable(from: next), first < log.end {
            let batches = log.read(from: first, count: last.map { Int($0 - first + 1) } ?? limits.maxRecords)
            guard let end = batches.last?.last else { break }
            window.acquire(batches, from: first, for: members[index].holder, selection: &selection, moment: moment)
            next = end + 1
        }
        return selection.acquired
    }

    private func fetchInOrder(_ index: Int, limits: ShareAcquireLimits) -> [ShareAcquiredRange] {
        while let next = window.nextTraitReadOffset, next < log.end {
            let batches = log.read(from: next, count: 40)
            guard let last = batches.last?.last else { break }
            let records = batches.filter { !$0.isSkipped }.flatMap { $0.first...$0.last }.map { offset in
                RecordTraits(offset: offset, key: log.keys[offset] ?? 0, priority: UInt8(clamping: offset % 7))
            }
            window.add(records, through: last)
        }
        let chosen = window.choose(max: limits.maxRecords)
        let missing = Set(chosen.filter { !log.hasRecord(at: $0) })
        return window.acquire(chosen, missing: missing, for: members[index].holder, moment: moment)
    }

    func acknowledge(_ index: Int, onlyAccepts: Bool = false) {
        let member = members[index]
        guard !member.records.isEmpty else { return }
        let chosen = onlyAccepts ? member.records : member.records.filter { _ in chance(60) }
        var acknowledgements: [ShareAcknowledgement] = []
        let defaultType: AcknowledgeType = onlyAccepts || chance(70) ? .accept : .release
        for offset in Set(chosen).sorted() {
            let type =
                onlyAccepts || chance(85) ? defaultType : [.release, .reject, .renew, .gap, .accept][number(in: 0...4)]
            if let last = acknowledgements.last, last.last + 1 == offset, last.type == type {
                acknowledgements[acknowledgements.count - 1].last = offset
            } else {
                acknowledgements.append(ShareAcknowledgement(first: offset, last: offset, type: type))
            }
        }
        members[index].records.removeAll { chosen.contains($0) }
        submit(acknowledgements, member: member)
    }

    private func submit(_ acknowledgements: [ShareAcknowledgement], member: Member) {
        let known = acknowledgements.filter { $0.last >= max(window.startOffset, log.start) }
        var counts: [Int64: Int16] = [:]
        for acknowledgement in known {
            for offset in acknowledgement.first...acknowledgement.last {
                counts[offset] = window.state(of: offset)?.deliveryCount
            }
        }
        do throws(ShareAcknowledgeError) {
            let mustWait =
                try window.acknowledge(acknowledgements, by: [member.holder], mayWrite: false, moment: moment) == .later
            for acknowledgement in known {
                for offset in max(acknowledgement.first, window.startOffset, log.start)...acknowledgement.last {
                    if !oracle.has(offset, member: member.number) {
                        oracle.recordViolation("\(member.number) acknowledged \(offset), which it has not")
                    }
                    if acknowledgement.type == .renew { oracle.renew(offset, until: now + settings.lockDuration) }
                    oracle.acknowledge(acknowledgement.type, offset: offset)
                }
            }
            if mustWait {
                waiting.append(
                    UnpersistedAcks(member: member.number, acknowledgements: known, time: now, counts: counts))
            }
            record("member \(member.number) said \(acknowledgements.map { "\($0.first)-\($0.last) \($0.type)" })")
        } catch {
            let hasAll = known.allSatisfy { acknowledgement in
                (acknowledgement.first...acknowledgement.last).allSatisfy { oracle.has($0, member: member.number) }
            }
            // Its earlier acknowledgements may wait for the store.
            let isWaiting = (waiting + (write?.said ?? [])).contains { $0.member == member.number }
            if hasAll, !isWaiting { oracle.recordViolation("\(member.number) was refused: \(error)") }
            record("member \(member.number) was refused: \(error)")
        }
    }

    /// The connection of a member ends. It comes back by another one.
    func disconnect(_ index: Int) {
        let member = members[index]
        _ = window.release(member.holder, moment: moment)
        oracle.release(member.number)
        members[index] = Member(number: member.number, holder: nextHolder())
        record("member \(member.number) is disconnected")
    }

    // MARK: Storage

    func beginWrite() {
        guard write == nil, let content = window.beginWrite(moment) else { return }
        write = (content, waiting)
        waiting = []
        record("writes from \(content.startOffset), \(content.batches.count) batches")
    }

    func finishWrite(isHealthy: Bool = false) {
        guard let (content, said) = write else { return }
        write = nil
        let isStored = isHealthy || chance(85)
        let isAnswered = isStored && (isHealthy || chance(90))
        if isStored, store.write(content, leaderEpoch: leaderEpoch) != nil {
            oracle.recordViolation("the present leader was refused")
        }
        _ = window.finishWrite(isStored: isAnswered, moment: moment)
        record("the write was \(isStored ? "stored" : "lost")\(isAnswered ? "" : ", and failed")")
        guard isAnswered else { return }
        for said in said { confirm(said) }
    }

    private func confirm(_ said: UnpersistedAcks) {
        for acknowledgement in said.acknowledgements where acknowledgement.type != .renew {
            for offset in acknowledgement.first...acknowledgement.last where offset >= log.start {
                var notBefore: Instant?
                // Other delays vary.
                if settings.retry.exemptsDelayedRecords, let count = said.counts[offset] {
                    notBefore = said.time + settings.retry.delay(afterDelivery: count, seed: 0)
                }
                oracle.confirm(acknowledgement.type, offset: offset, notBefore: notBefore)
            }
        }
    }

    /// Another leader takes over. What the old one has written last may arrive before, too late, or never.
    func replaceLeader() {
        if let write, chance(50) { _ = store.write(write.content, leaderEpoch: leaderEpoch) }
        let old = leaderEpoch
        leaderEpoch += 1
        let stored = store.read(leaderEpoch: leaderEpoch)
        if let write, store.write(write.content, leaderEpoch: old) == nil {
            oracle.recordViolation("a former leader has written")
        }
        write = nil
        waiting = []
        window =
            stored.startOffset.map { SharePartition(stored, startOffset: $0, settings: settings, moment: moment) }
            ?? SharePartition(startOffset: beginsAtEnd ? log.end : 0, stateEpoch: 1, settings: settings)
        oracle.endLeader()
        oracle.deliveryCountLimit = Int(settings.deliveryCountLimit)
        for index in members.indices { members[index] = Member(number: members[index].number, holder: nextHolder()) }
        record("leader \(leaderEpoch) begins at \(window.startOffset)")
    }

    func writeDeadLetters(isHealthy: Bool = false) {
        while let (range, _, _) = window.nextDeadLetters(max: number(in: 1...20)) {
            guard isHealthy || chance(70) else { return }
            for offset in range { oracle.writeDeadLetter(offset) }
            // The leader may crash after writing the dead letter but before recording it.
            guard isHealthy || chance(90) else { return replaceLeader() }
            _ = window.finishDeadLetters(range, moment: moment)
            record("dead letters for \(range)")
        }
    }
}

// What members, leaders and the store do in a world of a share group.

import Basics
import Coordination
import Records
import Shares

extension ShareWorld {
    // MARK: Members

    func fetch(_ index: Int) {
        let limits = ShareAcquireLimits(recordsMax: number(in: 1...30), batchSize: number(in: 1...30), isExact: chance(40))
        let ranges = settings.needsTraits ? fetchInOrder(index, limits) : fetchNext(index, limits)
        let until = now + settings.lockDuration
        for range in ranges {
            for offset in range.first...range.last {
                // A marker between two records of one transaction is no record.
                oracle.deliver(offset, to: members[index].number, at: now, until: until, log)
                members[index].records.append(offset)
            }
        }
        record("member \(members[index].number) got \(ranges.map { "\($0.first)-\($0.last)x\($0.deliveryCount)" })")
    }

    private func fetchNext(_ index: Int, _ limits: ShareAcquireLimits) -> [ShareAcquiredRange] {
        var selection = ShareSelection(limits, settings)
        var next = window.startOffset
        while !selection.isComplete, let (first, last) = window.deliverable(from: next), first < log.end {
            let batches = log.read(from: first, count: last.map { Int($0 - first + 1) } ?? limits.recordsMax)
            guard let end = batches.last?.last else { break }
            window.acquire(batches, from: first, for: members[index].holder, &selection, moment)
            next = end + 1
        }
        return selection.acquired
    }

    private func fetchInOrder(_ index: Int, _ limits: ShareAcquireLimits) -> [ShareAcquiredRange] {
        while let next = window.nextTraits, next < log.end {
            let batches = log.read(from: next, count: 40)
            guard let last = batches.last?.last else { break }
            let records = batches.filter { !$0.isVoid }.flatMap { $0.first...$0.last }.map { offset in
                RecordTraits(offset: offset, key: log.keys[offset] ?? 0, priority: UInt8(clamping: offset % 7))
            }
            window.add(records, through: last)
        }
        let chosen = window.choose(max: limits.recordsMax)
        let missing = Set(chosen.filter { !log.hasRecord(at: $0) })
        return window.acquire(chosen, missing: missing, for: members[index].holder, moment)
    }

    func acknowledge(_ index: Int, onlyAccepts: Bool = false) {
        let member = members[index]
        guard !member.records.isEmpty else { return }
        let chosen = onlyAccepts ? member.records : member.records.filter { _ in chance(60) }
        var acknowledgements: [ShareAcknowledgement] = []
        let usual: AcknowledgeType = onlyAccepts || chance(70) ? .accept : .release
        for offset in Set(chosen).sorted() {
            let type = onlyAccepts || chance(85) ? usual : [.release, .reject, .renew, .gap, .accept][number(in: 0...4)]
            if let last = acknowledgements.last, last.last + 1 == offset, last.type == type {
                acknowledgements[acknowledgements.count - 1].last = offset
            } else {
                acknowledgements.append(ShareAcknowledgement(first: offset, last: offset, type))
            }
        }
        members[index].records.removeAll { chosen.contains($0) }
        say(acknowledgements, member)
    }

    private func say(_ acknowledgements: [ShareAcknowledgement], _ member: Member) {
        let known = acknowledgements.filter { $0.last >= max(window.startOffset, log.start) }
        var counts: [Int64: Int16] = [:]
        for acknowledgement in known {
            for offset in acknowledgement.first...acknowledgement.last { counts[offset] = window.state(of: offset)?.deliveryCount }
        }
        do throws(ShareAcknowledgeError) {
            let mustWait = try window.acknowledge(acknowledgements, by: [member.holder], mayWrite: false, moment) == .later
            for acknowledgement in known {
                for offset in max(acknowledgement.first, window.startOffset, log.start)...acknowledgement.last {
                    if !oracle.has(offset, member.number) {
                        oracle.violate("\(member.number) acknowledged \(offset), which it has not")
                    }
                    if acknowledgement.type == .renew { oracle.renew(offset, until: now + settings.lockDuration) }
                    oracle.say(acknowledgement.type, offset)
                }
            }
            if mustWait { waiting.append(Said(member: member.number, acknowledgements: known, time: now, counts: counts)) }
            record("member \(member.number) said \(acknowledgements.map { "\($0.first)-\($0.last) \($0.type)" })")
        } catch {
            let hasAll = known.allSatisfy { acknowledgement in
                (acknowledgement.first...acknowledgement.last).allSatisfy { oracle.has($0, member.number) }
            }
            // Its earlier acknowledgements may wait for the store.
            let isWaiting = (waiting + (write?.said ?? [])).contains { $0.member == member.number }
            if hasAll, !isWaiting { oracle.violate("\(member.number) was refused: \(error)") }
            record("member \(member.number) was refused: \(error)")
        }
    }

    /// The connection of a member ends. It comes back by another one.
    func disconnect(_ index: Int) {
        let member = members[index]
        _ = window.release(member.holder, moment)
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
        if isStored, store.write(content, leaderEpoch: leaderEpoch) != nil { oracle.violate("the present leader was refused") }
        _ = window.finishWrite(isStored: isAnswered, moment)
        record("the write was \(isStored ? "stored" : "lost")\(isAnswered ? "" : ", and failed")")
        guard isAnswered else { return }
        for said in said { confirm(said) }
    }

    private func confirm(_ said: Said) {
        for acknowledgement in said.acknowledgements where acknowledgement.type != .renew {
            for offset in acknowledgement.first...acknowledgement.last where offset >= log.start {
                var notBefore: Instant?
                // Other delays vary.
                if settings.retry.freesWindow, let count = said.counts[offset] {
                    notBefore = said.time + settings.retry.delay(afterDelivery: count, seed: 0)
                }
                oracle.confirm(acknowledgement.type, offset, notBefore: notBefore)
            }
        }
    }

    /// Another leader takes over. What the old one has written last may arrive before, too late, or never.
    func replaceLeader() {
        if let write, chance(50) { _ = store.write(write.content, leaderEpoch: leaderEpoch) }
        let old = leaderEpoch
        leaderEpoch += 1
        let stored = store.read(leaderEpoch: leaderEpoch)
        if let write, store.write(write.content, leaderEpoch: old) == nil { oracle.violate("a former leader has written") }
        write = nil
        waiting = []
        window =
            stored.startOffset.map { SharePartition(stored, startOffset: $0, settings, moment) }
            ?? SharePartition(startOffset: beginsAtEnd ? log.end : 0, stateEpoch: 1, settings)
        oracle.endLeader()
        oracle.deliveryCountLimit = Int(settings.deliveryCountLimit)
        for index in members.indices { members[index] = Member(number: members[index].number, holder: nextHolder()) }
        record("leader \(leaderEpoch) begins at \(window.startOffset)")
    }

    func writeDeadLetters(isHealthy: Bool = false) {
        while let (range, _, _) = window.nextDeadLetters(max: number(in: 1...20)) {
            guard isHealthy || chance(70) else { return }
            for offset in range { oracle.writeLetter(offset) }
            // The leader may die between the letter and its note of it.
            guard isHealthy || chance(90) else { return replaceLeader() }
            _ = window.finishDeadLetters(range, moment)
            record("dead letters for \(range)")
        }
    }
}

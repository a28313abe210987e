// Member actions and coordinator failover for `ShareGroupScenario`.

import Basics
import Bytes
import ClusterImage
import CoordinatorKit
import Groups
import KafkaProtocol
import Records
import ShareGroups

extension ShareGroupScenario {
    // MARK: The coordinator

    /// Runs a request on the coordinator. Returns nil if it crashes before committing its records.
    func decide<Reply>(_ body: (inout GroupCoordinator, ReplyToken<Reply>, Moment) -> GroupResult) -> Reply? {
        let (token, moment): (ReplyToken<Reply>, Moment) = (token(), moment)
        var replies = coordinator.request(token.request, moment: moment) { body(&$0, token, moment) }
        if chance(2) {
            // Some batches are written, and the others are not.
            let batches = coordinator.takeBatches()
            for batch in batches.prefix(number(in: 0...batches.count)) { log += batch.records }
            replaceCoordinator()
            return nil
        }
        replies += commit()
        return replies.first { $0.request == token.request }?.value()
    }

    /// Writes and commits what was decided.
    func commit() -> [AddressedReply] {
        var replies: [AddressedReply] = []
        for batch in coordinator.takeBatches() {
            log += batch.records
            replies += coordinator.committed(upTo: batch.number)
        }
        return replies
    }

    /// Another coordinator reads the log, perhaps on another node.
    func replaceCoordinator() {
        node = number(in: 0...1)
        loadCount += 1
        coordinator = PartitionCoordinator(
            GroupCoordinator(image: image, settings: GroupSettings()), maxBatchBytes: 1 << 20)
        for plain in log {
            guard let key = plain.key,
                let record = try? GroupRecord(key: ByteSlice(key), value: plain.value.map { ByteSlice($0) })
            else { return recordViolation("the log of the group cannot be read") }
            coordinator.load(record, ofTransaction: nil, moment: moment)
        }
        _ = coordinator.loaded(moment)
        _ = commit()
        record("the coordinator is on node \(node)")
    }

    // MARK: Members

    func sendHeartbeat(_ index: Int) {
        let member = members[index]
        guard member.silentUntil <= now || !hasFaults else { return }
        let request = ShareGroupHeartbeatRequest {
            $0.groupId = ShareGroupScenario.group
            $0.memberId = member.name
            $0.memberEpoch = member.epoch
            $0.subscribedTopicNames = member.epoch == 0 || member.lostCount > 0 ? member.topics : nil
        }
        let client = GroupClient(id: member.name, host: "/127.0.0.1", version: 1, newMemberId: .zero)
        members[index].lostCount += 1
        let reply = decide { core, token, moment in
            core.shareGroupHeartbeat(request, client: client, token: token, moment: moment)
        }
        guard let reply else { return }
        if let initialization = reply.initialization { begin(initialization, isReset: false) }
        guard !chance(3) else { return record("\(member.name) gets no response") }
        handle(reply.response, index: index)
    }

    private func handle(_ response: ShareGroupHeartbeatResponse, index: Int) {
        let member = members[index]
        guard response.errorCode == .none else {
            record("\(member.name) is refused: \(response.errorCode)")
            // A member that has missed two epochs must join again.
            let isBehind = response.errorCode == .fencedMemberEpoch && member.lostCount > 2
            if !isBehind, member.epoch == 0 || now - member.lastHeartbeat < ShareGroupScenario.sessionTimeout {
                recordViolation("\(member.name) has sent its heartbeats, and is refused with \(response.errorCode)")
            }
            members[index].epoch = 0
            members[index].assigned = [:]
            return
        }
        if response.memberEpoch < member.epoch {
            recordViolation("the epoch of \(member.name) fell from \(member.epoch)")
        }
        members[index].epoch = response.memberEpoch
        members[index].lastHeartbeat = now
        members[index].lostCount = 0
        if let assignment = response.assignment {
            members[index].assigned = Dictionary(
                uniqueKeysWithValues: assignment.topicPartitions.map { ($0.topicId, $0.partitions) })
            let count = members[index].assigned.values.reduce(0) { $0 + $1.count }
            record("\(member.name) has \(count) partitions in epoch \(response.memberEpoch)")
        }
        work(members[index])
    }

    func leave(_ index: Int) {
        let member = members.remove(at: index)
        record("\(member.name) goes")
        guard member.epoch != 0, !chance(30) else { return }
        let request = ShareGroupHeartbeatRequest {
            $0.groupId = ShareGroupScenario.group
            $0.memberId = member.name
            $0.memberEpoch = -1
        }
        let client = GroupClient(id: member.name, host: "/127.0.0.1", version: 1, newMemberId: .zero)
        _ = decide { core, token, moment in
            core.shareGroupHeartbeat(request, client: client, token: token, moment: moment)
        }
    }

    /// The leaders of the member's partitions read the states, and store that some records are done.
    private func work(_ member: Member) {
        for (topic, partitions) in member.assigned.sorted(by: { $0.key < $1.key }) {
            for partition in partitions where image.topics[topic]?.partitions[partition] != nil {
                let key = key(topic, partition: partition)
                guard
                    case .state(let state)? = states.read(
                        key, leaderEpoch: 0, topicExists: true, token: token(), moment: moment
                    ).reply
                else {
                    return recordViolation("\(member.name) has \(key), which has no state")
                }
                guard chance(40) else { continue }
                let change = ShareStateChange(
                    stateEpoch: state.stateEpoch, leaderEpoch: 0, startOffset: (state.startOffset ?? 100) + 1,
                    completeCount: 0, batches: [])
                let reply = states.write(change, key: key, topicExists: true, token: token(), moment: moment).reply
                if reply != .done { recordViolation("the leader of \(key) cannot store: \(String(describing: reply))") }
                placed.insert(key)
            }
        }
    }
}

extension ShareStateResult {
    /// The reply to the only request. What the coordinator has decided counts as committed.
    var reply: ShareStateReply? { replies.first?.value() }
}

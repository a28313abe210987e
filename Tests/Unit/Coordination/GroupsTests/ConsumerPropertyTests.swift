import Basics
import Bytes
import ClusterImage
import Groups
import KafkaProtocol
import Records
import Testing

/// Injects faults into a consumer group: members join, leave, stall and crash, responses are lost, requests are
/// duplicated and topics change. Invariants are checked after each step, and the group must stabilize once the faults
/// stop.
@Suite struct ConsumerPropertyTests {
    @Test(arguments: 0..<40)
    func `no partition ever has two owners, and the group settles`(seed: Int) throws {
        let scenario = ConsumerGroupScenario(seed: UInt64(seed))
        for _ in 0..<300 {
            scenario.step()
            scenario.check()
        }
        scenario.settle()
        scenario.checkReplay()
    }
}

/// A member's client-side state.
private struct Client {
    var id: String
    var instance: String?
    var rack: String?
    var topics: [String]
    var pattern: String?
    var epoch: Int32 = 0
    var owned: TopicAssignment = [:]
    /// Revoked partitions that the client is still consuming.
    var stalled: TopicAssignment = [:]
    /// Whether a full heartbeat is needed: on join, after a subscription change or after a lost response.
    var needsFullHeartbeat = true
    var isDead = false
}

private final class ConsumerGroupScenario {
    let harness: ConsumerHarness
    var random: SeededRandom
    var clients: [Client] = []
    var names = ["t0", "t1", "t2"]
    var nextClient = 0
    var nextTopic = 3
    let hasRacks: Bool
    var epochs: (group: Int32, target: Int32, members: [String: Int32]) = (1, 1, [:])

    init(seed: UInt64) {
        random = SeededRandom(seed: seed)
        harness = ConsumerHarness(
            topics: [("t0", 4), ("t1", 1), ("t2", 7)],
            assignmentInterval: .milliseconds(Int64([0, 0, 1000, 3000][Int(seed % 4)])))
        hasRacks = seed % 3 == 0
        if hasRacks { harness.change { ConsumerHarness.setBrokerRacks(["a", "b"], in: &$0) } }
    }

    func chance(_ percent: Int) -> Bool { Int.random(in: 0..<100, using: &random) < percent }

    func step() {
        harness.wait(.milliseconds(Int64.random(in: 0...3000, using: &random)))
        switch Int.random(in: 0..<100, using: &random) {
        case 0..<8 where clients.count < 9: clients.append(newClient())
        case 8..<11: leave()
        case 11..<13: if let index = randomLiveClient() { clients[index].isDead = true }
        case 13..<16: changeTopics()
        case 16..<20:
            if let index = randomLiveClient() {
                clients[index].topics = subscription()
                clients[index].needsFullHeartbeat = true
            }
        case 20..<22: leaveTemporarily()
        case 22..<24: harness.wait(.seconds(20))
        case 24 where hasRacks: harness.change { ConsumerHarness.setBrokerRacks([rack(), rack()], in: &$0) }
        default: if let index = randomLiveClient() { heartbeat(index, isFaulty: true) }
        }
    }

    func randomLiveClient() -> Int? { clients.indices.filter { !clients[$0].isDead }.randomElement(using: &random) }

    func subscription() -> [String] {
        let chosen = names.filter { _ in chance(70) }
        return chosen.isEmpty ? [names[0]] : chosen
    }

    func rack() -> String { chance(50) ? "a" : "b" }

    func newClient() -> Client {
        nextClient += 1
        let instance = chance(25) ? "i\(nextClient)" : nil
        var client = Client(
            id: "m\(nextClient)", instance: instance, rack: hasRacks ? rack() : nil, topics: subscription())
        if chance(20) {
            client.topics = []
            client.pattern = ["t.*", "t[01]", "t1|t2"].randomElement(using: &random)
        }
        return client
    }

    // MARK: Clients

    func heartbeat(_ index: Int, isFaulty: Bool) {
        let client = clients[index]
        let isDuplicated = isFaulty && chance(5)
        var response = send(client)
        if isDuplicated { response = send(client) }
        if isFaulty, chance(15) {
            clients[index].needsFullHeartbeat = true
            return
        }
        handle(response, index, isFaulty: isFaulty)
    }

    private func send(_ client: Client) -> ConsumerGroupHeartbeatResponse {
        harness.send {
            $0.memberId = client.id
            $0.instanceId = client.instance
            $0.memberEpoch = client.epoch
            if client.needsFullHeartbeat {
                $0.rackId = client.rack
                $0.rebalanceTimeoutMs = 15_000
                $0.subscribedTopicNames = client.topics
                $0.subscribedTopicRegex = client.pattern
            }
            let held = client.owned.merging(client.stalled) { ($0 + $1).sorted() }
            if client.needsFullHeartbeat || !client.stalled.isEmpty || self.chance(50) {
                $0.topicPartitions = ConsumerHarness.topicPartitions(client.epoch == 0 ? [:] : held)
            }
        }
    }

    private func handle(_ response: ConsumerGroupHeartbeatResponse, _ index: Int, isFaulty: Bool) {
        guard response.errorCode == .none else {
            // On any error, release all partitions and rejoin.
            clients[index].epoch = 0
            clients[index].owned = [:]
            clients[index].stalled = [:]
            clients[index].needsFullHeartbeat = true
            if response.errorCode == .unreleasedInstanceId || response.errorCode == .fencedInstanceId {
                clients[index].isDead = true
            }
            return
        }
        clients[index].epoch = response.memberEpoch
        clients[index].needsFullHeartbeat = false
        guard let assignment = response.partitions else {
            if !isFaulty || chance(50) { clients[index].stalled = [:] }
            return
        }
        let held = clients[index].owned.merging(clients[index].stalled) { ($0 + $1).sorted() }
        clients[index].owned = assignment
        clients[index].stalled = [:]
        guard isFaulty, chance(30) else { return }
        // Simulate a slow revocation.
        for (topic, partitions) in held {
            let rest = partitions.filter { !(assignment[topic] ?? []).contains($0) }
            if !rest.isEmpty { clients[index].stalled[topic] = rest }
        }
    }

    private func leave() {
        guard let index = randomLiveClient(), clients[index].epoch > 0 else { return }
        let client = clients.remove(at: index)
        _ = harness.heartbeat(client.id, -1, instance: client.instance)
    }

    private func leaveTemporarily() {
        guard let index = randomLiveClient(), let instance = clients[index].instance, clients[index].epoch > 0 else {
            return
        }
        let response = harness.heartbeat(clients[index].id, -2, instance: instance)
        guard response.errorCode == .none else { return }
        nextClient += 1
        var client = Client(id: "m\(nextClient)", instance: instance, topics: clients[index].topics)
        client.pattern = clients[index].pattern
        clients[index] = client
    }

    // MARK: Topics

    private func changeTopics() {
        harness.change { image in
            let name = names.randomElement(using: &random) ?? "t0"
            switch Int.random(in: 0..<3, using: &random) {
            case 0:
                guard let topic = image.topic(named: name) else { return }
                ConsumerHarness.addPartition(topic.id, Int32(topic.partitions.count), to: &image)
            case 1 where names.count < 5:
                names.append("t\(nextTopic)")
                ConsumerHarness.add(ConsumerHarness.id(nextTopic), "t\(nextTopic)", 3, to: &image)
                nextTopic += 1
            default:
                guard names.count > 2, let topic = image.topic(named: name) else { return }
                names.removeAll { $0 == name }
                image.replay(.removeTopic(.init { $0.topicId = topic.id }), at: image.endOffset)
            }
        }
    }

    // MARK: Invariants

    func check() {
        let group = harness.group
        var owners: [String: String] = [:]
        for member in group.members.values {
            for owned in [member.assigned, member.revoking] {
                for (topic, partitions) in owned {
                    for partition in partitions.keys {
                        let before = owners.updateValue(member.id, forKey: "\(topic)-\(partition)")
                        #expect(before == nil, "\(topic)-\(partition) of \(before ?? "") and \(member.id)")
                    }
                }
            }
        }
        // The group must list a client as the owner of every partition that the client holds.
        for client in clients where group.members[client.id] != nil && client.epoch > 0 {
            for held in [client.owned, client.stalled] {
                for (topic, partitions) in held {
                    for partition in partitions { #expect(owners["\(topic)-\(partition)"] == client.id) }
                }
            }
        }
        checkEpochs()
        checkCommits()
    }

    private func checkEpochs() {
        let group = harness.group
        #expect(group.epoch >= epochs.group && group.targetEpoch >= epochs.target && group.targetEpoch <= group.epoch)
        for (id, member) in group.members where member.epoch >= 0 {
            #expect(member.epoch >= max(epochs.members[id] ?? 0, 0))
            #expect(member.epoch <= group.epoch)
        }
        epochs = (
            group.epoch, group.targetEpoch,
            Dictionary(uniqueKeysWithValues: group.members.map { ($0.key, $0.value.epoch) })
        )
    }

    private func checkCommits() {
        let group = harness.group
        for member in group.members.values where member.epoch > 0 {
            func validate(_ epoch: Int32) -> CommitPermission {
                group.validateCommit(member.id, instance: nil, epoch: epoch, isTransactional: false, version: 9)
            }
            #expect(validate(member.epoch) == .granted)
            #expect(validate(member.epoch + 1) == .rejected(.staleMemberEpoch))
            #expect(validate(member.epoch - 1) == .perPartition(.staleMemberEpoch))
            for (topic, partitions) in member.assigned {
                for (partition, assignmentEpoch) in partitions {
                    #expect(!group.mayCommit(topic, partition: partition, by: member.id, epoch: assignmentEpoch - 1))
                    #expect(group.mayCommit(topic, partition: partition, by: member.id, epoch: assignmentEpoch))
                    for other in group.members.keys where other != member.id {
                        #expect(!group.mayCommit(topic, partition: partition, by: other, epoch: assignmentEpoch))
                    }
                }
            }
        }
    }

    /// Sends heartbeats from live clients, without faults, until the dead clients have been removed.
    func settle() {
        clients.removeAll { $0.isDead }
        if clients.isEmpty { clients.append(newClient()) }
        for _ in 0..<80 {
            harness.wait(.seconds(1))
            for index in clients.indices { heartbeat(index, isFaulty: false) }
            check()
            clients.removeAll { $0.isDead }
        }
        let group = harness.group
        #expect(group.stateName == (clients.isEmpty ? "Empty" : "Stable"))
        #expect(group.members.keys.sorted() == clients.map(\.id).sorted())
        var held: [String] = []
        for client in clients {
            for (topic, partitions) in client.owned { held += partitions.map { "\(topic)-\($0)" } }
        }
        var subscribed: [String] = []
        for topic in harness.image.topics.values where group.isSubscribed(to: topic.name) {
            subscribed += topic.partitions.keys.map { "\(topic.id)-\($0)" }
        }
        #expect(held.sorted() == subscribed.sorted())
    }

    func checkReplay() {
        #expect(harness.replayed.hasSameRecords(as: harness.group))
        var replayedGroup = ConsumerGroup(id: "g")
        for record in harness.records {
            let plain = record.plain
            guard let key = plain.key,
                let record = try? GroupRecord(key: ByteSlice(key), value: plain.value.map { ByteSlice($0) })
            else {
                Issue.record("a record does not read back: \(record.summary)")
                continue
            }
            replayedGroup.replay(record)
        }
        #expect(replayedGroup.hasSameRecords(as: harness.group))
    }
}

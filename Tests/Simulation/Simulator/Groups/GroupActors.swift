// The other clients of `GroupScenario`: a producer, a zombie that impersonates former members, and an operator.

import Basics
import Bytes
import ClientCore
import Environment
import KafkaProtocol
import Records

/// Makes the topic and fills its partitions, a batch at a time, again until it is acknowledged.
final class GroupProducer {
    private let simulator: Simulator
    private let peer: Peer
    private let partitions: Int
    /// The segments of the offsets topic.
    private let segmentBytes: String
    private(set) var hasTopic = false
    /// Stops producing after the request in flight.
    var isEnding = false
    private(set) var isDone = false

    init(_ simulator: Simulator, internet: VirtualInternet, partitions: Int) {
        self.simulator = simulator
        self.partitions = partitions
        segmentBytes = ["1500", "6000", "1073741824"][simulator.number(in: 0...2)]
        peer = Peer("producer", simulator: simulator, internet: internet)
    }

    func start() { connect() }

    private func retry() { peer.loop.enter(after: 50_000_000 + simulator.delay(upTo: 50_000)) { self.connect() } }

    private func connect() {
        guard !peer.isConnected else { return hasTopic ? send() : create() }
        peer.connect { isThere in
            guard isThere else { return self.retry() }
            if self.hasTopic { self.send() } else { self.create() }
        }
    }

    private func create() {
        // Small segments and an eager compaction, so that a short history has many of both.
        let offsets = [
            ("cleanup.policy", "compact"), ("internal.segment.bytes", segmentBytes),
            ("min.cleanable.dirty.ratio", "0.1"), ("file.delete.delay.ms", "100"),
        ]
        let creation = CreateTopicsRequest {
            $0.topics = [
                topic(GroupMember.topic, partitions: partitions, settings: []),
                topic("__consumer_offsets", partitions: simulator.number(in: 1...3), settings: offsets),
            ]
        }
        peer.call(creation, version: 7) { response in
            let codes = response?.topics.map(\.errorCode) ?? []
            self.hasTopic = codes.count == 2 && codes.allSatisfy { $0 == .none || $0 == .topicAlreadyExists }
            if self.hasTopic { self.send() } else { self.retry() }
        }
    }

    private func topic(_ name: String, partitions: Int, settings: [(String, String)])
        -> CreateTopicsRequest.CreatableTopic
    {
        CreateTopicsRequest.CreatableTopic {
            $0.name = name
            $0.numPartitions = Int32(partitions)
            $0.replicationFactor = 1
            $0.configs = settings.map { key, value in
                CreateTopicsRequest.CreatableTopicConfig {
                    $0.name = key
                    $0.value = value
                }
            }
        }
    }

    private func send() {
        if isEnding {
            isDone = true
            return
        }
        let records = (0..<simulator.number(in: 1...4)).map { PlainRecord(key: nil, value: Array("v\($0)".utf8)) }
        let batch = RecordBatch(
            plain: records, at: .zero, epoch: .none, timestamp: VirtualClock(simulator: simulator).wallClock,
            isControl: false)
        let partition = Int32(simulator.number(in: 0...partitions - 1))
        let request = ProduceRequest {
            $0.acks = -1
            $0.timeoutMs = 5000
            $0.topicData = [
                ProduceRequest.TopicProduceData {
                    $0.name = GroupMember.topic
                    $0.partitionData = [
                        ProduceRequest.PartitionProduceData {
                            $0.index = partition
                            $0.records = .bytes(batch.bytes)
                        }
                    ]
                }
            ]
        }
        peer.call(request, version: 9) { response in
            let code = response?.responses.first?.partitionResponses.first?.errorCode
            guard code == ErrorCode.none else { return self.retry() }
            self.peer.loop.enter(after: self.simulator.delay(upTo: 1_200_000)) { self.send() }
        }
    }
}

/// Sends requests with the identities of departed members or old generations. Each must be rejected with the correct
/// error.
final class StaleMember {
    private let simulator: Simulator
    private let peer: Peer
    private let oracle: GroupOracle
    /// The identities available to impersonate.
    var known: () -> [(group: String, identity: MemberIdentity, isClassic: Bool)] = { [] }
    var isEnding = false
    private let partitions: Int

    init(_ simulator: Simulator, internet: VirtualInternet, oracle: GroupOracle, partitions: Int) {
        self.simulator = simulator
        self.oracle = oracle
        self.partitions = partitions
        peer = Peer("ghost", simulator: simulator, internet: internet)
    }

    func start() { peer.loop.enter(after: simulator.delay(upTo: 1_500_000)) { self.sendStaleRequest() } }

    private func sendStaleRequest() {
        guard !isEnding else { return }
        start()
        guard peer.isConnected else { return peer.connect { _ in } }
        let identities = known().filter { !$0.identity.memberId.isEmpty && $0.identity.generation >= 0 }
        guard !identities.isEmpty else { return }
        // Choose among the eight most recent identities.
        let (group, identity, isClassic) = identities[
            identities.count - 1 - simulator.number(in: 0...min(identities.count - 1, 7))]
        if simulator.chance(50) { return commit(group, identity: identity, isClassic: isClassic) }
        guard isClassic else { return consumerHeartbeat(group, identity: identity) }
        if simulator.chance(50) { heartbeat(group, identity: identity) } else { join(group, identity: identity) }
    }

    private func checkRejected(_ code: ErrorCode?, what: String, group: String, identity: MemberIdentity) {
        // Meanwhile it may be a member again, in the same epoch.
        guard let code, !code.isError, oracle.log[group].refusesHeartbeat(identity.memberId, epoch: identity.generation)
        else { return }
        oracle.recordViolation(
            "a stale \(what) of \(identity.memberId) in \(identity.generation) of \(group) was taken")
    }

    private func commit(_ group: String, identity: MemberIdentity, isClassic: Bool) {
        let partition = Int32(simulator.number(in: 0...partitions - 1))
        let view = oracle.log[group]
        guard view.refusesCommit(identity.memberId, epoch: identity.generation, partition: partition) else { return }
        let request = OffsetCommitRequest {
            $0.groupId = group
            $0.memberId = identity.memberId
            $0.generationIdOrMemberEpoch = identity.generation
            $0.groupInstanceId = identity.instanceId
            $0.topics = [
                OffsetCommitRequest.OffsetCommitRequestTopic {
                    $0.name = GroupMember.topic
                    $0.partitions = [
                        OffsetCommitRequest.OffsetCommitRequestPartition {
                            $0.partitionIndex = partition
                            $0.committedOffset = view.offsets[partition] ?? 0
                            $0.committedMetadata = GroupOracle.staleCommitTag(
                                identity.memberId, generation: identity.generation)
                        }
                    ]
                }
            ]
        }
        // The log shows whether the commit was accepted. A replaced static member must not get UNKNOWN_MEMBER_ID, or it
        // would rejoin with an instance ID that another member holds.
        let lostName =
            isClassic && (identity.instanceId.map { view.assignsInstance($0, toOtherThan: identity.memberId) } ?? false)
        peer.call(request, version: 9) { response in
            guard lostName, let instance = identity.instanceId,
                response?.topics.first?.partitions.first?.errorCode == .unknownMemberId,
                self.oracle.log[group].assignsInstance(instance, toOtherThan: identity.memberId)
            else { return }
            self.oracle.recordViolation(
                "\(identity.memberId) was not told that another has its name \(instance) in \(group)")
        }
    }

    /// Joins a consumer-protocol group with a member ID that the group has removed.
    private func join(_ group: String, identity: MemberIdentity) {
        let view = oracle.log[group]
        guard identity.instanceId == nil, !view.members.isEmpty, view.members[identity.memberId] == nil else { return }
        var subscription = ByteWriter(capacity: 64)
        subscription.writeInteger(Int16(0))
        ConsumerProtocolSubscription { $0.topics = [GroupMember.topic] }.write(to: &subscription, version: 0)
        let metadata = subscription.finishSlice()
        let request = JoinGroupRequest {
            $0.groupId = group
            $0.sessionTimeoutMs = 6000
            $0.rebalanceTimeoutMs = 8000
            $0.memberId = identity.memberId
            $0.protocolType = "consumer"
            $0.protocols = ClassicAssignor.allCases.map { assignor in
                JoinGroupRequest.JoinGroupRequestProtocol {
                    $0.name = assignor.rawValue
                    $0.metadata = metadata
                }
            }
        }
        peer.call(request, version: 9) { response in
            guard let response, !response.errorCode.isError else { return }
            self.oracle.recordViolation("\(identity.memberId), which \(group) had let go of, was taken in again")
        }
    }

    private func heartbeat(_ group: String, identity: MemberIdentity) {
        let view = oracle.log[group]
        guard view.refusesHeartbeat(identity.memberId, epoch: identity.generation) else { return }
        guard !mayBeLoading else { return }
        let request = HeartbeatRequest {
            $0.groupId = group
            $0.generationId = identity.generation
            $0.memberId = identity.memberId
            $0.groupInstanceId = identity.instanceId
        }
        peer.call(request, version: 4) { response in
            // It may have waited for a broker that was down.
            guard !self.mayBeLoading else { return }
            self.checkRejected(response?.errorCode, what: "heartbeat", group: group, identity: identity)
        }
    }

    /// As in Kafka, a loading coordinator responds to classic heartbeats with success.
    private var mayBeLoading: Bool { simulator.now - oracle.servesSince <= 3_000_000_000 }

    private func consumerHeartbeat(_ group: String, identity: MemberIdentity) {
        guard identity.generation > 0 else { return }
        guard oracle.log[group].refusesHeartbeat(identity.memberId, epoch: identity.generation) else { return }
        let request = ConsumerGroupHeartbeatRequest {
            $0.groupId = group
            $0.memberId = identity.memberId
            $0.memberEpoch = identity.generation
            $0.instanceId = identity.instanceId
        }
        peer.call(request, version: 1) { response in
            self.checkRejected(response?.errorCode, what: "heartbeat", group: group, identity: identity)
        }
    }
}

/// Resets the offsets of empty groups.
final class OffsetResetter {
    private let simulator: Simulator
    private let client: ClusterClient
    private let oracle: GroupOracle

    init(_ simulator: Simulator, internet: VirtualInternet, oracle: GroupOracle) {
        self.simulator = simulator
        self.oracle = oracle
        let environment = Environment.process(simulator, internet: internet, lifetime: ProcessLifetime("operator"))
        client = ClusterClient(
            environment, on: environment.loops[0], settings: ClientSettings(bootstrap: [Machine.address]))
    }

    /// Resets the offsets of a group to earlier ones. Nothing comes of it while the group has members.
    func reset(_ group: String, completion: @escaping () -> Void) {
        var offsets: [OffsetToCommit] = []
        for (partition, offset) in oracle.log[group].offsets.sorted(by: { $0.key < $1.key }) {
            let target = Offset(Int64(simulator.number(in: 0...Int(offset))))
            let place = TopicPartition(GroupMember.topic, partition)
            offsets.append(OffsetToCommit(place, offset: target, metadata: GroupOracle.reset))
        }
        guard !offsets.isEmpty, let loop = client.loop as? VirtualLoop else { return completion() }
        simulator.addTrace("RESET \(group) \(offsets.map { "\($0.partition.partition)@\($0.offset)" })")
        loop.enter(after: 0) { [self] in
            let link = CoordinatorClient(client, key: group)
            Admin(client, deadline: loop.now + .seconds(15)).commitOffsets(link, offsets: offsets) { [self] result in
                simulator.addTrace("reset: \((try? result.get())?.map(\.code).description ?? "failed")")
                link.close()
                completion()
            }
        }
    }
}

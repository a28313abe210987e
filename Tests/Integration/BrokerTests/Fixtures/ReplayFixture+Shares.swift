// Recreates the share groups that recorded requests need: either with a member that has an assignment, or empty with
// stored offsets.

import Basics
import Bytes
import KafkaProtocol

extension ReplayFixture {
    /// Joins `member` to a share group and waits until its assignment covers every existing topic in `names`.
    mutating func joinShareGroup(_ group: String, as member: String, topics names: [String]) throws {
        let existing = names.filter { topics.partitions[$0] != nil }
        let request = ShareGroupHeartbeatRequest {
            $0.groupId = group
            $0.memberId = member
            $0.subscribedTopicNames = names
        }
        let deadline = now() + 30_000
        while now() < deadline {
            let response = try peer.call(request, version: 1)
            guard response.errorCode == .none || response.errorCode.isRetriable else {
                throw TestFailure("cannot join \(group): \(response.errorCode)")
            }
            guard response.assignment?.topicPartitions.count == existing.count else { continue }
            return rewriter.mapMember("", as: "", in: group, response.memberEpoch)
        }
        throw TestFailure("\(group) has no partitions")
    }

    private func leaveShareGroup(_ group: String, _ member: String) throws {
        let request = ShareGroupHeartbeatRequest {
            $0.groupId = group
            $0.memberId = member
            $0.memberEpoch = -1
        }
        guard try peer.call(request, version: 1).errorCode == .none else { throw TestFailure("cannot leave \(group)") }
    }

    /// Sets the start offsets of an empty share group for all partitions of a topic.
    private func alterShareOffsets(_ group: String, _ name: String) throws {
        let request = AlterShareGroupOffsetsRequest {
            $0.groupId = group
            $0.topics = [
                AlterShareGroupOffsetsRequest.AlterShareGroupOffsetsRequestTopic {
                    $0.topicName = name
                    $0.partitions = (0..<Int32(clamping: topics.partitions[name] ?? 1)).map { index in
                        AlterShareGroupOffsetsRequest.AlterShareGroupOffsetsRequestPartition {
                            $0.partitionIndex = index
                        }
                    }
                }
            ]
        }
        let response = try peer.call(request, version: 0)
        guard response.errorCode == .none else { throw TestFailure("cannot alter \(group): \(response.errorCode)") }
    }

    /// Creates the share state topic on this broker. Retries because a leftover request from an earlier exchange can
    /// auto-create the topic with replicas on the simulated brokers.
    private func makeStateTopic() throws {
        let name = "__share_group_state"
        for _ in 0..<100 {
            guard (try? createTopic(name, [[1]])) == nil else { return }
            _ = try peer.call(DeleteTopicsRequest { $0.topicNames = [name] }, version: 4)
        }
        try createTopic(name, [[1]])
    }

    /// Creates the share group state that the request needs.
    mutating func prepareShareGroup(_ exchange: RecordedExchange) throws {
        // The simulated brokers never respond, so they must not lead the state topic.
        if hasOtherBrokers { try makeStateTopic() }
        switch exchange.key {
        case .shareGroupHeartbeat:
            let request = try exchange.request(ShareGroupHeartbeatRequest.self)
            guard exchange.errors.isSubset(of: [0, 25]), request.memberEpoch != 0 else { return }
            let member = exchange.errors.contains(25) ? "another" : request.memberId
            // A leave request lists no topics, but joining requires at least one.
            let names = request.subscribedTopicNames ?? []
            try joinShareGroup(request.groupId, as: member, topics: names.isEmpty ? ["none"] : names)
        case .shareGroupDescribe:
            for group in try exchange.response(ShareGroupDescribeResponse.self).groups where group.errorCode == .none {
                try joinShareGroup(
                    group.groupId, as: "member", topics: group.members.first?.subscribedTopicNames ?? ["none"])
                if group.members.isEmpty { try leaveShareGroup(group.groupId, "member") }
            }
        case .describeShareGroupOffsets:
            for group in try exchange.response(DescribeShareGroupOffsetsResponse.self).groups
            where group.errorCode == .none {
                for topic in group.topics where topics.partitions[topic.topicName] != nil {
                    try alterShareOffsets(group.groupId, topic.topicName)
                }
            }
        case .deleteShareGroupOffsets where exchange.errors.contains(0):
            let request = try exchange.request(DeleteShareGroupOffsetsRequest.self)
            for topic in request.topics where topics.partitions[topic.topicName] != nil {
                try alterShareOffsets(request.groupId, topic.topicName)
            }
        case .shareFetch:
            let request = try exchange.request(ShareFetchRequest.self)
            let names = request.topics.compactMap { topics.names[$0.topicId] }
            let group = request.groupId ?? ""
            let member = request.memberId ?? ""
            guard request.shareSessionEpoch == 0, !names.isEmpty, !group.isEmpty else { return }
            let results = try exchange.response(ShareFetchResponse.self).responses.flatMap(\.partitions)
            if results.contains(where: { !$0.acquiredRecords.isEmpty }) {
                for name in names { try alterShareOffsets(group, name) }
            }
            try joinShareGroup(group, as: member, topics: names)
        default: break
        }
    }
}

extension Peer {
    /// Initializes the state of a share partition, as the group coordinator would.
    func initializeShareState(_ group: String, _ topic: Uuid, epoch: Int32) throws {
        let request = InitializeShareGroupStateRequest {
            $0.groupId = group
            $0.topics = [
                InitializeShareGroupStateRequest.InitializeStateData {
                    $0.topicId = topic
                    $0.partitions = [InitializeShareGroupStateRequest.PartitionData { $0.stateEpoch = epoch }]
                }
            ]
        }
        while true {
            let code = try call(request, version: 0).results.first?.partitions.first?.errorCode ?? .unknownServerError
            if code == .none { return }
            guard code.isRetriable else { throw TestFailure("the state of \(group) does not begin: \(code)") }
        }
    }
}

// Test helpers that simulate share group members and a share coordinator that responds immediately.

import Basics
import ClusterImage
import CoordinatorKit
import Groups
import KafkaProtocol

extension TestCoordinator {
    /// Sends a ShareGroupHeartbeat.
    func shareHeartbeat(
        _ member: String, _ epoch: Int32, _ topics: [String]? = nil, group: String = "s"
    ) -> (response: ShareGroupHeartbeatResponse, initialization: ShareInitialization?) {
        let request = ShareGroupHeartbeatRequest {
            $0.groupId = group
            $0.memberId = member
            $0.memberEpoch = epoch
            $0.subscribedTopicNames = topics
        }
        let token = token()
        apply(core.shareGroupHeartbeat(request, client: client(1, member), token: ReplyToken(token), moment: moment))
        guard
            let (response, initialization) = (replies[token.number] as? ShareHeartbeatReply).map({
                ($0.response, $0.initialization)
            })
        else {
            preconditionFailure("a heartbeat has its response when its records are committed")
        }
        return (response, initialization)
    }

    /// Reports that the share coordinator has initialized the share state, or has rejected it because of the given
    /// conflicting epoch.
    func completeInitialization(_ initialization: ShareInitialization?, conflictingEpoch: Int32? = nil) {
        guard let initialization else { return }
        let done = conflictingEpoch == nil ? initialization.startOffsets.mapValues { Set($0.keys) } : [:]
        apply(
            core.endShareInitialization(
                initialization, succeeded: done, conflictingEpoch: conflictingEpoch, token: ReplyToken(token()),
                moment: moment))
    }

    /// Sends heartbeats until the group is stable. Returns each member's assignment.
    func settle(_ members: [String], _ topics: [String] = ["t"]) -> [String: [String: [Int32]]] {
        var epochs: [String: Int32] = [:]
        var owned: [String: [String: [Int32]]] = [:]
        for round in 0..<6 {
            for member in members {
                let reply = shareHeartbeat(member, epochs[member] ?? 0, round == 0 ? topics : nil)
                precondition(reply.response.errorCode == .none, "\(reply.response)")
                epochs[member] = reply.response.memberEpoch
                if let assignment = reply.response.assignment { owned[member] = byName(assignment.topicPartitions) }
                completeInitialization(reply.initialization)
            }
            advance(.seconds(5))
        }
        return owned
    }

    private func byName(_ topics: [ShareGroupHeartbeatResponse.TopicPartitions]) -> [String: [Int32]] {
        Dictionary(uniqueKeysWithValues: topics.map { (core.image.topics[$0.topicId]?.name ?? "?", $0.partitions) })
    }

    /// Expands `topic` to `count` partitions.
    func grow(_ topic: String, to count: Int32) {
        var image = core.image
        guard let id = image.topicIds[topic] else { preconditionFailure("the topic exists") }
        for partition in 0..<count {
            let record = PartitionRecord {
                $0.partitionId = partition
                $0.topicId = id
                $0.replicas = [1]
                $0.isr = [1]
                $0.leader = 1
            }
            image.replay(.partition(record), at: Offset(image.endOffset.rawValue + 1))
        }
        apply(core.applyImage(image, moment: moment))
    }
}

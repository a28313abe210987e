// The classic group leader's work: computing the assignment from all members' subscriptions, and triggering a rebalance
// when a topic gains partitions.

import Basics
import Bytes
import Environment
import KafkaProtocol

extension ClassicMembership {
    typealias Assignments = [SyncGroupRequest.SyncGroupRequestAssignment]

    /// Computes the assignment for the members that `response` lists.
    func computeAssignment(
        _ response: JoinGroupResponse, assignor: ClassicAssignor?,
        completion: @escaping ResultHandler<(Assignments, Leadership)>
    ) {
        guard let assignor else {
            let name = response.protocolName ?? ""
            return completion(
                .failure(.invalid("the coordinator chose the assignor '\(name)', which this member does not support")))
        }
        let members: [ClassicAssignor.Member]
        do {
            members = try response.members.map(Self.member)
        } catch {
            return completion(.failure(.invalid("the subscription of a member cannot be decoded: \(error)")))
        }
        let topics = Set(members.flatMap(\.topics)).sorted()
        client.refreshMetadata(topics: topics, deadline: client.loop.now + settings.sessionTimeout) { result in
            completion(
                result.map { metadata in
                    var counts: [String: Int] = [:]
                    for topic in topics { counts[topic] = metadata[topic]?.partitions.count ?? 0 }
                    return Self.assign(members, assignor: assignor, counts: counts)
                })
        }
    }

    /// Triggers a rebalance if a topic has gained partitions since the assignment was computed, because the new
    /// partitions have no owner. A lower count is ignored, since it can come from a broker with stale metadata.
    func checkPartitionCounts(mayRefresh: Bool = true) {
        guard case .stable(let leadership?) = state else { return }
        let counts = leadership.partitionCounts
        guard !counts.contains(where: { client.metadata[$0.key]?.partitions.count ?? 0 > $0.value }) else {
            return join(reason: "partitions were added to a topic")
        }
        let topics = counts.keys.sorted()
        guard mayRefresh, topics.contains(where: client.isStale) else { return }
        let attempt = attempt
        client.refreshMetadata(topics: topics, deadline: loop.now + settings.sessionTimeout) { [weak self] result in
            if let self, attempt == self.attempt, case .success = result { checkPartitionCounts(mayRefresh: false) }
        }
    }

    /// A cooperative assignor leaves out the partitions that another member must revoke first.
    private static func assign(
        _ members: [ClassicAssignor.Member], assignor: ClassicAssignor, counts: [String: Int]
    ) -> (Assignments, Leadership) {
        let assigned = assignor.assign(members, partitionCounts: counts)
        let count = assigned.values.reduce(0) { $0 + $1.count }
        let assignments = members.map { member in
            SyncGroupRequest.SyncGroupRequestAssignment {
                $0.memberId = member.id
                $0.assignment = ConsumerProtocolAssignment(assigned[member.id] ?? []).prefixed(version: 1)
            }
        }
        return (assignments, Leadership(partitionCounts: counts, hasUnassigned: count != counts.values.reduce(0, +)))
    }

    private static func member(
        _ member: JoinGroupResponse.JoinGroupResponseMember
    ) throws(DecodeError) -> ClassicAssignor.Member {
        let subscription = try ConsumerProtocolSubscription(prefixed: member.metadata)
        return ClassicAssignor.Member(
            id: member.memberId, instanceId: member.groupInstanceId, topics: subscription.topics,
            owned: subscription.owned, generation: subscription.generationId)
    }
}

// A member of a share group (KIP-932). One request, ShareGroupHeartbeat, joins, brings the assignment and leaves.
//
// Several members may have one partition, so there is nothing to revoke: a new assignment holds at once, and a member
// that the coordinator has removed joins again and reads on meanwhile.

import Basics
import Environment
import KafkaProtocol

final class ShareMembership {
    private static let joinEpoch: Int32 = 0
    private static let leaveEpoch: Int32 = -1

    private let client: ClusterClient
    private let coordinator: CoordinatorClient
    private let settings: ShareConsumerSettings
    /// The member chooses its id itself.
    let memberId: String
    private var epoch = ShareMembership.joinEpoch
    private var interval = Duration.seconds(5)
    private var timer: TimerToken?
    private var nameTimer: TimerToken?
    /// Counts the assignments: topic names that are found for an earlier one are ignored.
    private var assignmentCount = 0
    private var hasLeft = false
    /// Called with each new assignment.
    var onAssignment: (([SharedPartition]) -> Void)?
    var onFailure: ((ClientError) -> Void)?

    init(_ client: ClusterClient, coordinator: CoordinatorClient, settings: ShareConsumerSettings) {
        self.client = client
        self.coordinator = coordinator
        self.settings = settings
        var random = RandomSourceGenerator(client.environment.random)
        memberId = Uuid.random(using: &random).description
    }

    private var loop: any EventLoop { client.loop }

    func start() { sendHeartbeat(withTopics: true) }

    // MARK: Heartbeats

    private func schedule(in delay: Duration, withTopics: Bool = false) {
        timer = loop.schedule(at: loop.now + delay) { [weak self] in self?.sendHeartbeat(withTopics: withTopics) }
    }

    private func request(_ epoch: Int32, withTopics: Bool) -> ShareGroupHeartbeatRequest {
        ShareGroupHeartbeatRequest {
            $0.groupId = settings.group
            $0.memberId = memberId
            $0.memberEpoch = epoch
            $0.subscribedTopicNames = withTopics ? settings.topics.sorted() : nil
        }
    }

    private func sendHeartbeat(withTopics: Bool) {
        guard !hasLeft else { return }
        // The lost response may have carried an assignment. Including the subscription makes the coordinator resend it.
        let retryRequest = { [self] in request(epoch, withTopics: true) }
        coordinator.send(
            request(epoch, withTopics: withTopics), retryRequest: retryRequest,
            deadline: loop.now + settings.sessionTimeout,
            code: \.errorCode
        ) { [weak self] result in
            guard let self, !hasLeft else { return }
            switch result {
            case .success(let response): handleResponse(response)
            case .failure(.timedOut): schedule(in: .zero, withTopics: true)
            case .failure(let error): fail(error)
            }
        }
    }

    private func handleResponse(_ response: ShareGroupHeartbeatResponse) {
        let isRemoved = [.unknownMemberId, .fencedMemberEpoch, .groupIdNotFound].contains(response.errorCode)
        if isRemoved, epoch != ShareMembership.joinEpoch {
            epoch = ShareMembership.joinEpoch
            return schedule(in: .zero, withTopics: true)
        }
        guard !response.errorCode.isError else {
            return fail(
                .refused(response.errorCode, subject: "group '\(settings.group)'", message: response.errorMessage))
        }
        epoch = response.memberEpoch
        interval = .milliseconds(Int64(max(response.heartbeatIntervalMs, 1)))
        schedule(in: interval)
        guard let assignment = response.assignment else { return }
        assignmentCount += 1
        resolve(assignment)
    }

    // MARK: Assignment

    /// Finds the names of the topics: the coordinator sends their ids.
    private func resolve(_ assignment: ShareGroupHeartbeatResponse.Assignment) {
        let isNamed = assignment.topicPartitions.allSatisfy { client.metadata[$0.topicId] != nil }
        guard !isNamed else { return assign(assignment) }
        let number = assignmentCount
        client.refreshMetadata(topics: settings.topics, deadline: loop.now + interval) { [weak self] _ in
            guard let self, !hasLeft, number == assignmentCount else { return }
            assign(assignment)
        }
    }

    /// Assigns the partitions of all topics with a known name, and requests the other names in a second.
    private func assign(_ assignment: ShareGroupHeartbeatResponse.Assignment) {
        let named = assignment.topicPartitions.flatMap { topic -> [SharedPartition] in
            guard let name = client.metadata[topic.topicId]?.name else { return [] }
            return topic.partitions.map { SharedPartition(topicId: topic.topicId, name: TopicPartition(name, $0)) }
        }
        if let nameTimer { loop.cancel(nameTimer) }
        nameTimer = nil
        onAssignment?(named.sorted())
        guard assignment.topicPartitions.contains(where: { client.metadata[$0.topicId] == nil }) else { return }
        let number = assignmentCount
        nameTimer = loop.schedule(at: loop.now + min(interval, .seconds(1))) { [weak self] in
            guard let self, !hasLeft, number == assignmentCount else { return }
            resolve(assignment)
        }
    }

    // MARK: Leaving

    private func end() {
        hasLeft = true
        for token in [timer, nameTimer] { if let token { loop.cancel(token) } }
    }

    private func fail(_ error: ClientError) {
        end()
        onFailure?(error)
    }

    func leave(deadline: Instant, completion: @escaping () -> Void) {
        guard !hasLeft else { return completion() }
        end()
        coordinator.send(request(ShareMembership.leaveEpoch, withTopics: false), deadline: deadline, code: \.errorCode)
        { _ in
            completion()
        }
    }
}

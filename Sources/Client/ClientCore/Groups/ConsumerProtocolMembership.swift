// Group membership with the `consumer` protocol (KIP-848). A single request type, ConsumerGroupHeartbeat, is used to
// join, report the subscription and owned partitions, receive the target assignment, and leave.
//
// The coordinator computes the assignment. The member first revokes the partitions that are not in the target and
// acknowledges the revocation. The coordinator reassigns a partition only after its previous owner has revoked it.

import Basics
import Environment
import KafkaProtocol

final class ConsumerProtocolMembership: Membership {
    private static let joinEpoch: Int32 = 0
    private static let leaveEpoch: Int32 = -1
    /// The epoch a static member sends to leave while keeping its partitions until its session expires.
    private static let temporaryLeaveEpoch: Int32 = -2

    private enum State {
        /// The member is joining or has joined the group.
        case active(Session)
        /// The coordinator has removed the member. It joins again when its delegate has dropped the partitions.
        case rejoining
        /// The member has left the group or has failed.
        case left
    }

    private let client: ClusterClient
    private let coordinator: CoordinatorClient
    private let settings: GroupConsumerSettings
    /// The local consumer, which is notified of assigned and revoked partitions, and of fatal errors.
    weak var delegate: (any MembershipDelegate)?
    private(set) var identity: MemberIdentity
    private var state = State.active(Session())
    private var interval = Duration.seconds(5)

    init(_ client: ClusterClient, coordinator: CoordinatorClient, settings: GroupConsumerSettings) {
        self.client = client
        self.coordinator = coordinator
        self.settings = settings
        var random = RandomSourceGenerator(client.environment.random)
        identity = MemberIdentity(
            memberId: Uuid.random(using: &random).description, generation: ConsumerProtocolMembership.joinEpoch,
            instanceId: settings.instanceId)
    }

    private var loop: any EventLoop { client.loop }

    func start() {
        if case .active(let session) = state { send(.full, session: session) }
    }

    /// Whether `session` is still active. Responses and timers from earlier sessions are ignored.
    private func isCurrent(_ session: Session) -> Bool {
        if case .active(let current) = state { current === session } else { false }
    }

    // MARK: Heartbeats

    private func schedule(_ content: HeartbeatContent, in delay: Duration, session: Session) {
        if case .scheduled(let timer?, _) = session.heartbeat { loop.cancel(timer) }
        let timer = loop.schedule(at: loop.now + delay) { [weak self] in
            guard let self, isCurrent(session) else { return }
            send(content, session: session)
        }
        session.heartbeat = .scheduled(timer, content)
    }

    /// Sends a heartbeat with at least `content`. If one is already in flight, the new heartbeat is sent as soon as the
    /// response arrives.
    private func send(_ content: HeartbeatContent, session: Session) {
        let due: HeartbeatContent
        switch session.heartbeat {
        case .inFlight(let sent, let next):
            session.heartbeat = .inFlight(sent, next: max(next ?? content, content))
            return
        case .scheduled(let timer, let next):
            if let timer { loop.cancel(timer) }
            due = max(next, content)
        }
        session.heartbeat = .inFlight(due, next: nil)
        let request = request(due, session: session)
        // The lost response may have carried an assignment. A full heartbeat makes the coordinator resend it.
        let retryRequest = { [weak self] in
            guard let self, isCurrent(session), case .inFlight(_, let next) = session.heartbeat else { return request }
            session.heartbeat = .inFlight(.full, next: next)
            return self.request(.full, session: session)
        }
        coordinator.send(
            request, retryRequest: retryRequest, deadline: loop.now + settings.sessionTimeout, code: \.errorCode
        ) { [weak self] result in
            guard let self, isCurrent(session) else { return }
            switch result {
            case .success(let response): handleResponse(response, session: session)
            case .failure(.timedOut): schedule(.full, in: .zero, session: session)
            case .failure(let error): fail(error)
            }
        }
    }

    private func request(_ content: HeartbeatContent, session: Session) -> ConsumerGroupHeartbeatRequest {
        ConsumerGroupHeartbeatRequest {
            $0.groupId = settings.group
            $0.memberId = identity.memberId
            $0.memberEpoch = identity.generation
            $0.instanceId = settings.instanceId
            if content == .full {
                $0.rackId = settings.fetch.rack.isEmpty ? nil : settings.fetch.rack
                $0.rebalanceTimeoutMs = Int32(clamping: settings.rebalanceTimeout.wholeMilliseconds)
                $0.subscribedTopicNames = settings.topics.sorted()
                $0.subscribedTopicRegex = settings.topicPattern
                $0.serverAssignor = settings.remoteAssignor
            }
            if content >= .ownedPartitions { $0.topicPartitions = client.metadata.heartbeatPartitions(session.owned) }
        }
    }

    private func handleResponse(_ response: ConsumerGroupHeartbeatResponse, session: Session) {
        switch response.errorCode {
        case .unknownMemberId, .fencedMemberEpoch: return rejoinWithoutPartitions()
        // The group was deleted or has become a classic group: a join creates it or converts it.
        case .groupIdNotFound where identity.generation > ConsumerProtocolMembership.joinEpoch:
            return rejoinWithoutPartitions()
        case let code where code.isError:
            return fail(.refused(code, subject: "group '\(settings.group)'", message: response.errorMessage))
        default: break
        }
        identity.memberId = response.memberId ?? identity.memberId
        identity.generation = response.memberEpoch
        interval = .milliseconds(Int64(max(response.heartbeatIntervalMs, 1)))
        if case .inFlight(_, let next?) = session.heartbeat {
            schedule(next, in: .zero, session: session)
        } else {
            schedule(.keepAlive, in: interval, session: session)
        }
        guard let assignment = response.assignment else { return reconcile(session) }
        session.assignmentCount += 1
        resolve(assignment, session: session)
    }

    // MARK: Assignment

    /// Resolves the assignment's topic IDs to names. `resolvedCount` is the number of names resolved earlier.
    private func resolve(
        _ assignment: ConsumerGroupHeartbeatResponse.Assignment, resolvedCount: Int? = nil, session: Session
    ) {
        let isResolved = assignment.topicPartitions.allSatisfy { client.metadata[$0.topicId] != nil }
        guard !isResolved else { return setTarget(assignment, resolvedCount: resolvedCount, session: session) }
        let number = session.assignmentCount
        let topics = settings.topicPattern == nil ? settings.topics : nil
        client.refreshMetadata(topics: topics, deadline: loop.now + interval) { [weak self] _ in
            guard let self, isCurrent(session), number == session.assignmentCount else { return }
            setTarget(assignment, resolvedCount: resolvedCount, session: session)
        }
    }

    /// Sets the target to the partitions whose topic names are known. The coordinator sends an assignment only once, so
    /// the member keeps refreshing metadata until the remaining topic IDs resolve.
    private func setTarget(
        _ assignment: ConsumerGroupHeartbeatResponse.Assignment, resolvedCount: Int?, session: Session
    ) {
        let resolved = assignment.topicPartitions.compactMap { topic in
            client.metadata[topic.topicId].map { (name: $0.name, partitions: topic.partitions) }
        }
        if let timer = session.topicResolutionTimer { loop.cancel(timer) }
        session.topicResolutionTimer = nil
        if resolved.count < assignment.topicPartitions.count {
            let number = session.assignmentCount
            session.topicResolutionTimer = loop.schedule(at: loop.now + min(interval, .seconds(1))) { [weak self] in
                guard let self, isCurrent(session), number == session.assignmentCount else { return }
                resolve(assignment, resolvedCount: resolved.count, session: session)
            }
        }
        guard resolved.count != resolvedCount else { return }
        session.setTarget(
            resolved.flatMap { topic in topic.partitions.map { TopicPartition(topic.name, $0) } }.sorted())
        reconcile(session)
    }

    /// Revokes the partitions that are not in the target, then assigns the new ones.
    private func reconcile(_ session: Session) {
        guard case .pending(let target) = session.reconciliation, !session.reportsPartitions else { return }
        let kept = Set(target)
        let revoked = session.owned.filter { !kept.contains($0) }
        guard !revoked.isEmpty else {
            session.reconciliation = .complete
            return assign(target, session: session)
        }
        session.reconciliation = .revoking(target, next: nil)
        delegate?.revoke(revoked, isLost: false) { [weak self] in
            guard let self, isCurrent(session), case .revoking(let target, let next) = session.reconciliation else {
                return
            }
            if session.reportsPartitions {
                session.reconciliation = .pending(next ?? target)
            } else {
                session.reconciliation = next.map { .pending($0) } ?? .complete
                assign(target, session: session)
            }
        }
    }

    private func assign(_ target: [TopicPartition], session: Session) {
        let before = Set(session.owned)
        session.owned = target
        delegate?.assign(target.filter { !before.contains($0) })
        // The delegate may have ended the membership.
        guard isCurrent(session) else { return }
        send(.ownedPartitions, session: session)
        reconcile(session)
    }

    // MARK: Fencing and leaving

    /// Joins again without partitions: other members may own them already.
    private func rejoinWithoutPartitions() {
        guard case .active(let session) = state else { return }
        end(session, next: .rejoining)
        identity.generation = ConsumerProtocolMembership.joinEpoch
        delegate?.revoke(session.owned, isLost: true) { [weak self] in
            guard let self, case .rejoining = state else { return }
            let session = Session()
            state = .active(session)
            schedule(.full, in: .zero, session: session)
        }
    }

    private func end(_ session: Session, next: State) {
        if case .scheduled(let timer?, _) = session.heartbeat { loop.cancel(timer) }
        if let timer = session.topicResolutionTimer { loop.cancel(timer) }
        state = next
    }

    private func fail(_ error: ClientError) {
        if case .active(let session) = state { end(session, next: .left) }
        state = .left
        delegate?.membershipFailed(error)
    }

    func handleFencingError(_ code: ErrorCode) {
        if case .left = state { return }
        switch code {
        case .unknownMemberId: rejoinWithoutPartitions()
        // Another consumer has taken this instance ID. Rejoining would make the two fence each other repeatedly.
        case .fencedInstanceId: fail(.refused(code, subject: "group '\(settings.group)'", message: nil))
        default: if case .active(let session) = state { send(.keepAlive, session: session) }
        }
    }

    func leave(deadline: Instant, completion: @escaping () -> Void) {
        if case .active(let session) = state { end(session, next: .left) }
        state = .left
        let request = ConsumerGroupHeartbeatRequest {
            $0.groupId = settings.group
            $0.memberId = identity.memberId
            $0.memberEpoch =
                settings.instanceId == nil
                ? ConsumerProtocolMembership.leaveEpoch : ConsumerProtocolMembership.temporaryLeaveEpoch
            $0.instanceId = settings.instanceId
        }
        coordinator.send(request, deadline: deadline, code: \.errorCode) { _ in completion() }
    }
}

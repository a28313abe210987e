// The client side of the classic group protocol: sends JoinGroup, SyncGroup, Heartbeat and LeaveGroup for one consumer.
//
// With an eager assignor, the member revokes all partitions before it rejoins. With a cooperative assignor, it revokes
// only the partitions that move, and then rejoins (KIP-429).

import Basics
import Bytes
import Environment
import KafkaProtocol

final class ClassicMembership: Membership {
    static let protocolType = "consumer"

    let client: ClusterClient
    let coordinator: CoordinatorClient
    let settings: GroupConsumerSettings
    /// The local consumer, which is notified of assigned and revoked partitions, and of fatal errors.
    weak var delegate: (any MembershipDelegate)?
    private(set) var identity: MemberIdentity
    private var owned: [TopicPartition] = []
    private var assignor: ClassicAssignor?
    private var heartbeat: TimerToken?
    private(set) var state = State.joining
    private var lastResponse: Instant
    /// Incremented for each JoinGroup request, so that responses to earlier requests can be ignored.
    private(set) var attempt = 0

    enum State {
        /// The member has no assignment yet. It sends no heartbeats.
        case joining
        /// The member has this generation's assignment and sends heartbeats. The payload is set only on the group
        /// leader.
        case stable(Leadership?)
        /// The member sends heartbeats while its delegate revokes partitions; then it rejoins.
        case revoking
        /// The member has left the group or has failed.
        case left
    }

    /// The state that the group leader monitors after computing an assignment.
    struct Leadership {
        /// The number of partitions of each topic in the assignment.
        var partitionCounts: [String: Int] = [:]
        /// Some partitions have no owner until their previous owner has revoked them and rejoined.
        var hasUnassigned = false
    }

    init(_ client: ClusterClient, coordinator: CoordinatorClient, settings: GroupConsumerSettings) {
        self.client = client
        self.coordinator = coordinator
        self.settings = settings
        identity = MemberIdentity(memberId: "", generation: -1, instanceId: settings.instanceId)
        lastResponse = client.loop.now
    }

    var loop: any EventLoop { client.loop }
    private var isCooperative: Bool {
        settings.assignors.allSatisfy(\.isCooperative) || (assignor?.isCooperative ?? false)
    }

    private var hasLeft: Bool { if case .left = state { true } else { false } }
    private var isRevoking: Bool { if case .revoking = state { true } else { false } }
    private var sendsHeartbeats: Bool {
        switch state {
        case .stable, .revoking: true
        case .joining, .left: false
        }
    }

    func start() { join(reason: "the consumer is joining") }

    // MARK: Joining

    /// Joins or rejoins. With an eager assignor, the delegate revokes all partitions first.
    func join(reason: String) {
        guard !hasLeft else { return }
        state = .joining
        stopHeartbeats()
        guard !owned.isEmpty, !isCooperative else { return sendJoin(reason) }
        let revoked = owned
        owned = []
        delegate?.revoke(revoked, isLost: false) { [weak self] in self?.sendJoin(reason) }
    }

    private func sendJoin(_ reason: String) {
        guard !hasLeft else { return }
        attempt += 1
        let attempt = attempt
        let subscription = ConsumerProtocolSubscription {
            $0.topics = settings.topics.sorted()
            $0.ownedPartitions = ConsumerProtocolSubscription.owning(owned)
            $0.generationId = identity.generation
            $0.rackId = settings.fetch.rack.isEmpty ? nil : settings.fetch.rack
        }.prefixed(version: 3)
        let request = JoinGroupRequest {
            $0.groupId = settings.group
            $0.sessionTimeoutMs = Int32(clamping: settings.sessionTimeout.wholeMilliseconds)
            $0.rebalanceTimeoutMs = Int32(clamping: settings.rebalanceTimeout.wholeMilliseconds)
            $0.memberId = identity.memberId
            $0.groupInstanceId = settings.instanceId
            $0.protocolType = ClassicMembership.protocolType
            $0.protocols = settings.assignors.map { assignor in
                JoinGroupRequest.JoinGroupRequestProtocol {
                    $0.name = assignor.rawValue
                    $0.metadata = subscription
                }
            }
            $0.reason = reason
        }
        let responseTimeout = settings.rebalanceTimeout + .seconds(5)
        coordinator.send(request, timeout: responseTimeout, deadline: .distantFuture, code: \.errorCode) {
            [weak self] result in
            guard let self, attempt == self.attempt, !hasLeft else { return }
            switch result {
            case .success(let response): handleJoin(response)
            case .failure(let error): fail(error)
            }
        }
    }

    private func handleJoin(_ response: JoinGroupResponse) {
        guard !response.errorCode.isError else { return handleError(response.errorCode, memberId: response.memberId) }
        lastResponse = loop.now
        identity.memberId = response.memberId
        identity.generation = response.generationId
        assignor = response.protocolName.flatMap { ClassicAssignor(rawValue: $0) }
        guard response.leader == response.memberId else { return sync([], leadership: nil) }
        let attempt = attempt
        computeAssignment(response, assignor: assignor) { [weak self] result in
            guard let self, attempt == self.attempt, !hasLeft else { return }
            switch result {
            case .success(let (assignments, leadership)):
                guard response.skipAssignment else { return sync(assignments, leadership: leadership) }
                // A returning static leader inherits the previous assignment, which may have left partitions
                // unassigned.
                let hasUnassigned = self.assignor?.isCooperative ?? false
                sync(
                    [],
                    leadership: Leadership(partitionCounts: leadership.partitionCounts, hasUnassigned: hasUnassigned))
            // An assignment requires topic metadata. Rejoin, so that the next generation's leader retries the lookup.
            case .failure(.timedOut): join(reason: "topic metadata is unavailable")
            case .failure(let error): fail(error)
            }
        }
    }

    /// Triggers a rebalance if none has occurred within the rebalance timeout. Unassigned partitions normally get an
    /// owner when their previous owner rejoins, but a static member that restarts in the meantime never triggers that
    /// rebalance.
    private func watchUnassigned() {
        let attempt = attempt
        _ = loop.schedule(at: loop.now + settings.rebalanceTimeout) { [weak self] in
            guard let self, attempt == self.attempt, case .stable = state else { return }
            join(reason: "some partitions are unassigned")
        }
    }

    private func sync(_ assignments: Assignments, leadership: Leadership?) {
        let request = SyncGroupRequest {
            $0.groupId = settings.group
            $0.generationId = identity.generation
            $0.memberId = identity.memberId
            $0.groupInstanceId = settings.instanceId
            $0.protocolType = ClassicMembership.protocolType
            $0.protocolName = assignor?.rawValue
            $0.assignments = assignments
        }
        let attempt = attempt
        let responseTimeout = settings.rebalanceTimeout + .seconds(5)
        coordinator.send(request, timeout: responseTimeout, deadline: .distantFuture, code: \.errorCode) {
            [weak self] result in
            guard let self, attempt == self.attempt, !hasLeft else { return }
            switch result {
            case .success(let response): handleSync(response, leadership: leadership)
            case .failure(let error): fail(error)
            }
        }
    }

    private func handleSync(_ response: SyncGroupResponse, leadership: Leadership?) {
        guard !response.errorCode.isError else { return handleError(response.errorCode, memberId: nil) }
        lastResponse = loop.now
        let partitions: [TopicPartition]
        do {
            partitions =
                response.assignment.isEmpty
                ? [] : try ConsumerProtocolAssignment(prefixed: response.assignment).flattened
        } catch {
            return fail(.invalid("the assignment from the group's leader cannot be decoded: \(error)"))
        }
        state = .stable(leadership)
        scheduleHeartbeat()
        if leadership?.hasUnassigned ?? false { watchUnassigned() }
        applyAssignment(partitions.sorted())
    }

    private func applyAssignment(_ partitions: [TopicPartition]) {
        let before = Set(owned)
        let after = Set(partitions)
        let revoked = owned.filter { !after.contains($0) }
        owned = partitions
        let added = partitions.filter { !before.contains($0) }
        if !added.isEmpty || revoked.isEmpty { delegate?.assign(added) }
        guard !revoked.isEmpty, !hasLeft else { return }
        state = .revoking
        let attempt = attempt
        delegate?.revoke(revoked, isLost: false) { [weak self] in
            guard let self, attempt == self.attempt, isRevoking else { return }
            join(reason: "revoked partitions")
        }
    }

    // MARK: Errors

    private func handleError(_ code: ErrorCode, memberId: String?) {
        switch code {
        case .memberIdRequired:
            identity.memberId = memberId ?? ""
            sendJoin("the consumer is joining")
        case .rebalanceInProgress:
            // Delay the rejoin until revocation completes. JoinGroup would omit the partitions being revoked, and the
            // leader would reassign them too early.
            if isRevoking { scheduleHeartbeat() } else { join(reason: "a rebalance is in progress") }
        case .unknownMemberId, .illegalGeneration:
            if code == .unknownMemberId { identity.memberId = "" }
            rejoinWithoutPartitions("the coordinator does not recognize the member")
        default: fail(.refused(code, subject: "group '\(settings.group)'", message: nil))
        }
    }

    /// Drops all partitions, since other members may own them already, and joins again.
    private func rejoinWithoutPartitions(_ reason: String) {
        identity.generation = -1
        state = .joining
        stopHeartbeats()
        let lost = owned
        owned = []
        delegate?.revoke(lost, isLost: true) { [weak self] in self?.join(reason: reason) }
    }

    private func fail(_ error: ClientError) {
        attempt += 1
        stopHeartbeats()
        state = .left
        delegate?.membershipFailed(error)
    }

    func handleFencingError(_ code: ErrorCode) {
        guard sendsHeartbeats else { return }
        handleError(code, memberId: nil)
    }

    // MARK: Heartbeats

    private func scheduleHeartbeat() {
        stopHeartbeats()
        heartbeat = loop.schedule(at: loop.now + settings.heartbeatInterval) { [weak self] in self?.sendHeartbeat() }
    }

    private func stopHeartbeats() {
        if let heartbeat { loop.cancel(heartbeat) }
        heartbeat = nil
    }

    private func sendHeartbeat() {
        heartbeat = nil
        guard sendsHeartbeats else { return }
        let request = HeartbeatRequest {
            $0.groupId = settings.group
            $0.generationId = identity.generation
            $0.memberId = identity.memberId
            $0.groupInstanceId = settings.instanceId
        }
        let attempt = attempt
        coordinator.send(request, deadline: lastResponse + settings.sessionTimeout, code: \.errorCode) {
            [weak self] result in
            guard let self, attempt == self.attempt, sendsHeartbeats else { return }
            switch result {
            case .success(let response) where response.errorCode.isError: handleError(response.errorCode, memberId: nil)
            case .success:
                lastResponse = loop.now
                scheduleHeartbeat()
                checkPartitionCounts()
            case .failure:
                // Without a heartbeat for the whole session timeout, the coordinator has removed the member.
                lastResponse = loop.now
                rejoinWithoutPartitions("the session has expired")
            }
        }
    }

    // MARK: Leaving

    func leave(deadline: Instant, completion: @escaping () -> Void) {
        attempt += 1
        state = .left
        stopHeartbeats()
        // A static member stays in the group until its session expires, so that it can restart without a rebalance.
        guard !identity.memberId.isEmpty, settings.instanceId == nil else { return completion() }
        let request = LeaveGroupRequest {
            $0.groupId = settings.group
            $0.memberId = identity.memberId
            $0.members = [
                LeaveGroupRequest.MemberIdentity {
                    $0.memberId = identity.memberId
                    $0.reason = "the consumer is closed"
                }
            ]
        }
        coordinator.send(request, deadline: deadline, code: \.errorCode) { _ in completion() }
    }
}

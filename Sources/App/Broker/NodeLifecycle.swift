// Registration, heartbeats and controlled shutdown (KIP-631): the node registers its controller and its broker, waits
// until its own metadata shows the registration, and sends heartbeats. It serves clients when the controller has
// unfenced it and its own metadata shows that. Before it stops, it asks the controller for a controlled shutdown, and
// waits until the other brokers know the new leaders.
//
// Owner: the controller's loop.

import Basics
import ClusterImage
import Configuration
import Controller
import Environment
import KafkaProtocol
import Log
import MetadataService

final class NodeLifecycle {
    /// The node in its registration.
    struct RegistrationInfo {
        var id: NodeId
        var clusterId: String
        var incarnation: Uuid
        var endpoints: [BrokerRegistrationRequest.Listener]
        var rack: String?
        var directories: [Uuid]
        /// Broker epoch that the last clean shutdown recorded; -1 after any other end.
        var previousEpoch: Int64
        var controllerEndpoints: [ControllerRegistrationRequest.Listener]
    }

    private enum State {
        /// The node is no broker, or has not begun to register.
        case unregistered
        /// A registration is in flight, or waits for its retry delay.
        case registering
        case registered(Registration)
        /// The node stops: it neither registers again nor sends other heartbeats than those that ask for the shutdown.
        case stopping
    }

    private struct Registration {
        /// The broker epoch.
        let epoch: Int64
        /// From the last response to a heartbeat.
        var isFenced = true
        var heartbeat = HeartbeatState.idle
    }

    private enum HeartbeatState {
        /// No heartbeat yet: the node's metadata does not show its registration.
        case idle
        /// `isNextDue`: the controller must learn something new, so the next heartbeat follows the response at once.
        case inFlight(isNextDue: Bool)
        case scheduled(TimerToken)
    }

    /// Delay before a rejected registration is tried again.
    private static let registrationRetryDelay: Duration = .milliseconds(500)
    /// How long a stopping node waits for a response of any controller.
    private static let shutdownRequestTimeout: Duration = .seconds(5)
    /// How long a stopping node waits for the controller to allow the shutdown.
    private static let shutdownTimeout: Duration = .seconds(30)
    /// Delay before a stopping node asks again whether it may shut down.
    private static let shutdownRetryDelay: Duration = .milliseconds(50)

    private let loop: any EventLoop
    private let controllerClient: ControllerClient
    private let node: NodeConfiguration
    private let description: RegistrationInfo
    private let logger: Logger
    private var state = State.unregistered
    /// End of the metadata that all loops have applied.
    private var metadataEnd = Offset.none
    /// Broker epoch of this broker in that metadata; nil while they show it fenced.
    private var visibleUnfencedEpoch: Int64?
    /// Brokers in controlled shutdown, which wait until all others have applied the new leaders.
    private var shuttingDown: Set<NodeId> = []
    private var startDeadline = Instant.distantFuture
    /// Completion of `start`; nil after its call.
    private var startCompletion: ((Result<Int64, StartFailure>) -> Void)?
    /// Called with the broker epoch of each registration. A broker that serves registers again when the controller has
    /// lost it.
    var onEpoch: (Int64) -> Void = { _ in }
    /// Called with the end of the broker's session after each heartbeat that the controller has accepted. A fenced
    /// broker has none.
    var onSession: (Instant) -> Void = { _ in }
    /// Log directories that have failed since the registration, for the next heartbeat.
    var offlineDirectories: [Uuid] = []
    /// Log directories that take no new replicas, for the next heartbeat; nil if there never was one.
    var cordonedDirectories: [Uuid]?
    /// Returns how many replicas the open-file limit allows; nil if unknown.
    var replicaLimit: () -> Int? = { nil }
    /// For the next heartbeat alone.
    private var load: BalanceLoads.Load?
    private var lastRegistrationError: String?
    private var lease = SessionLease() { didSet { onSession(lease.end) } }

    init(
        controllerClient: ControllerClient, loop: any EventLoop, node: NodeConfiguration, description: RegistrationInfo,
        logger: Logger
    ) {
        self.controllerClient = controllerClient
        self.loop = loop
        self.node = node
        self.description = description
        self.logger = logger
    }

    /// Registers the node. `completion` gets the broker epoch when the broker may serve clients, and -1 on a node
    /// without a broker.
    func start(_ completion: @escaping (Result<Int64, StartFailure>) -> Void) {
        startDeadline = loop.now + .milliseconds(node[BrokerKeys.initialBrokerRegistrationTimeoutMs])
        if node.isController { registerController() }
        guard node.isBroker else { return completion(.success(-1)) }
        startCompletion = completion
        register()
    }

    @discardableResult
    private func completeStart(_ result: Result<Int64, StartFailure>) -> Bool {
        guard let completion = startCompletion else { return false }
        startCompletion = nil
        completion(result)
        return true
    }

    /// Completes the start with `failure`; false if the start is already complete.
    @discardableResult
    func fail(_ failure: StartFailure) -> Bool { completeStart(.failure(failure)) }

    private var isStarting: Bool { startCompletion != nil }
    private var isStopping: Bool { if case .stopping = state { true } else { false } }

    // MARK: Registration

    private func registerController() {
        let request = ControllerRegistrationRequest {
            $0.controllerId = description.id.rawValue
            $0.incarnationId = description.incarnation
            $0.listeners = description.controllerEndpoints
            $0.features = SupportedFeatures.registered()
        }
        controllerClient.send(request, deadline: loop.now + .seconds(60)) { result in
            guard !self.isStopping else { return }
            switch result {
            case .success(let response) where !response.errorCode.isError: return
            case .failure(.storage(let reason)) where !reason.isOutOfResources: self.fail(.metadata("\(reason)"))
            default:
                _ = self.loop.schedule(at: self.loop.now + NodeLifecycle.registrationRetryDelay) {
                    if !self.isStopping { self.registerController() }
                }
            }
        }
    }

    private func register() {
        state = .registering
        let request = BrokerRegistrationRequest {
            $0.brokerId = description.id.rawValue
            $0.clusterId = description.clusterId
            $0.incarnationId = description.incarnation
            $0.listeners = description.endpoints
            $0.rack = description.rack
            $0.logDirs = description.directories
            $0.previousBrokerEpoch = description.previousEpoch
            $0.features = SupportedFeatures.registered(hasBucket: node.hasBucket)
        }
        controllerClient.send(request, deadline: max(startDeadline, loop.now + .seconds(1))) { result in
            if case .registering = self.state { self.handleRegistrationResponse(result) }
        }
    }

    private func handleRegistrationResponse(_ result: Result<BrokerRegistrationResponse, ControllerClientError>) {
        let isOverdue = loop.now >= startDeadline
        switch result {
        case .success(let response) where !response.errorCode.isError:
            lastRegistrationError = nil
            state = .registered(Registration(epoch: response.brokerEpoch))
            onEpoch(response.brokerEpoch)
            sendFirstHeartbeat()
        case .success(let response) where isStarting && (isOverdue || response.errorCode == .inconsistentClusterId):
            fail(.refused("the controller rejected the registration of this broker: \(reason(response.errorCode))"))
        case .failure(.storage(let reason)) where isStarting && !reason.isOutOfResources: fail(.metadata("\(reason)"))
        case .failure where isStarting && isOverdue:
            fail(
                .refused(
                    "no controller responded to the registration within initial.broker.registration.timeout.ms"
                        + (controllerClient.unavailableReason.map { ": \($0)" } ?? "")))
        case .success, .failure:
            logRegistrationError(result)
            _ = loop.schedule(at: loop.now + NodeLifecycle.registrationRetryDelay) {
                if case .registering = self.state { self.register() }
            }
        }
    }

    private func reason(_ code: ErrorCode) -> String {
        switch code {
        case .duplicateBrokerRegistration:
            "another broker has this node.id, or the session of this broker's previous process has not expired yet"
        case .clusterAuthorizationFailed: missingPermissionAdvice
        default: "\(code)"
        }
    }

    /// Logs why the registration failed, once for each reason, since the node tries again and again.
    private func logRegistrationError(_ result: Result<BrokerRegistrationResponse, ControllerClientError>) {
        let reason =
            switch result {
            case .success(let response): self.reason(response.errorCode)
            case .failure(let failure): "\(failure)"
            }
        if reason != lastRegistrationError {
            logger.warning(
                "broker", message: "cannot register with the controller yet; trying again", fields: [("reason", reason)]
            )
        }
        lastRegistrationError = reason
    }

    // MARK: Heartbeats

    /// All loops have applied `image`.
    func imageVisible(_ image: ClusterImage) {
        metadataEnd = max(metadataEnd, image.endOffset)
        lease.applied(upTo: metadataEnd)
        visibleUnfencedEpoch = image.brokers[description.id].flatMap { $0.isFenced ? nil : $0.epoch }
        serveIfVisible()
        let known = shuttingDown
        shuttingDown = Set(
            image.brokers.values.filter { $0.isShuttingDown && !$0.isFenced && $0.id != description.id }.map(\.id))
        guard case .registered(let registration) = state else { return }
        if registration.isFenced {
            sendFirstHeartbeat()
        } else if !shuttingDown.isSubset(of: known) {
            sendHeartbeatNow()
        }
    }

    /// Completes the start when the controller and the node's own metadata have this broker as unfenced. A client that
    /// asked before might learn of no broker at all, and some clients never ask again.
    private func serveIfVisible() {
        guard case .registered(let registration) = state, !registration.isFenced else { return }
        if registration.epoch == visibleUnfencedEpoch { completeStart(.success(registration.epoch)) }
    }

    /// Asks the controller to unfence the broker, once the node's metadata show the registration.
    private func sendFirstHeartbeat() {
        guard case .registered(let registration) = state, registration.isFenced,
            metadataEnd.rawValue > registration.epoch
        else {
            return
        }
        if case .inFlight = registration.heartbeat { return }
        sendHeartbeat()
    }

    /// Sends a heartbeat with what has changed; if one is in flight, the next follows its response at once.
    func sendHeartbeatNow() {
        guard case .registered(let registration) = state else { return }
        if case .inFlight = registration.heartbeat { setHeartbeat(.inFlight(isNextDue: true)) } else { sendHeartbeat() }
    }

    /// Sends the load of this broker with a heartbeat, if the broker serves.
    func report(_ load: BalanceLoads.Load) {
        guard case .registered(let registration) = state, !registration.isFenced else { return }
        self.load = load
        sendHeartbeatNow()
    }

    private func setHeartbeat(_ heartbeat: HeartbeatState) {
        guard case .registered(var registration) = state else { return }
        registration.heartbeat = heartbeat
        state = .registered(registration)
    }

    private func sendHeartbeat() {
        guard case .registered(let registration) = state else { return }
        if case .scheduled(let timer) = registration.heartbeat { loop.cancel(timer) }
        setHeartbeat(.inFlight(isNextDue: false))
        let interval = Duration.milliseconds(node[BrokerKeys.brokerHeartbeatIntervalMs])
        let sent = loop.now
        var request = heartbeat(registration.epoch, wantsShutdown: false)
        request.load = load.take()
        request.isSessionExpired = lease.hasExpired(at: sent)
        controllerClient.send(request, deadline: sent + sessionTimeout) { result in
            guard case .registered(let registration) = self.state,
                case .inFlight(let isNextDue) = registration.heartbeat
            else {
                return
            }
            self.setHeartbeat(.idle)
            if case .success(let response) = result, !response.errorCode.isError {
                // A starting broker serves only after its metadata shows it as unfenced, and needs its session from
                // then on.
                let required = self.isStarting ? .zero : Offset(response.metadataEnd)
                if response.isFenced {
                    self.lease.revoke(at: self.loop.now)
                } else {
                    self.renewSession(until: sent + self.sessionTimeout, metadataEnd: required)
                }
            }
            self.handleHeartbeatResponse(result)
            // The response may have ended the registration, or a broker that serves from now on may have sent a
            // heartbeat.
            guard case .registered(let registration) = self.state, case .idle = registration.heartbeat else { return }
            if isNextDue { return self.sendHeartbeat() }
            self.scheduleHeartbeat(at: max(self.loop.now, sent + interval), every: interval)
        }
    }

    private var sessionTimeout: Duration { .milliseconds(node[BrokerKeys.brokerSessionTimeoutMs]) }

    private func renewSession(until end: Instant, metadataEnd required: Offset) {
        // The only controller never fences its own broker, however long the process stalls.
        lease.renew(
            until: controllerClient.isOnlyVoter ? .distantFuture : end, metadataEnd: required < .zero ? nil : required,
            timeout: sessionTimeout, at: loop.now)
        lease.applied(upTo: metadataEnd)
    }

    /// The guaranteed session duration when the active controller is local. It deducts the time an isolated quorum
    /// leader takes to resign, during which another may already be elected.
    private func localSessionDuration(_ interval: Duration) -> Duration {
        max(sessionTimeout - .milliseconds(node[BrokerKeys.controllerQuorumFetchTimeoutMs]) * 3 / 2, interval * 2)
    }

    /// A broker whose own process has the active controller sends no regular heartbeats: both end together.
    private func scheduleHeartbeat(at instant: Instant, every interval: Duration) {
        let timer = loop.schedule(at: instant) {
            guard case .registered(let registration) = self.state else { return }
            self.setHeartbeat(.idle)
            if !registration.isFenced, !self.lease.hasExpired(at: self.loop.now),
                self.controllerClient.hasUnfenced(self.description.id)
            {
                self.renewSession(
                    until: self.loop.now + self.localSessionDuration(interval),
                    metadataEnd: self.controllerClient.committedEnd)
                self.scheduleHeartbeat(at: self.loop.now + interval, every: interval)
            } else {
                self.sendHeartbeat()
            }
        }
        setHeartbeat(.scheduled(timer))
    }

    private func heartbeat(_ epoch: Int64, wantsShutdown: Bool) -> BrokerHeartbeatRequest {
        BrokerHeartbeatRequest {
            $0.brokerId = description.id.rawValue
            $0.brokerEpoch = epoch
            $0.currentMetadataOffset = metadataEnd.rawValue - 1
            $0.wantShutDown = wantsShutdown
            $0.offlineLogDirs = offlineDirectories
            $0.cordonedLogDirs = cordonedDirectories
            $0.replicaLimit = replicaLimit().map { Int32(clamping: $0) } ?? -1
        }
    }

    private func handleHeartbeatResponse(_ result: Result<BrokerHeartbeatResponse, ControllerClientError>) {
        switch result {
        case .success(let response) where !response.errorCode.isError: updateFencing(response.isFenced)
        case .success(let response)
        where response.errorCode == .staleBrokerEpoch || response.errorCode == .brokerIdNotRegistered:
            register()
        case .success(let response):
            logger.warning(
                "broker", message: "the controller rejected a heartbeat", fields: [("code", "\(response.errorCode)")])
        case .failure(.storage(let reason)) where isStarting && !reason.isOutOfResources: fail(.metadata("\(reason)"))
        case .failure(let failure):
            logger.warning(
                "broker",
                message: "no controller responded to a heartbeat; without heartbeats this broker will be fenced",
                fields: [("reason", "\(failure)")])
        }
    }

    private func updateFencing(_ isFenced: Bool) {
        guard case .registered(var registration) = state else { return }
        let wasFenced = registration.isFenced
        registration.isFenced = isFenced
        state = .registered(registration)
        serveIfVisible()
        if isStarting, !isFenced, loop.now >= startDeadline {
            logger.warning(
                "broker", message: "not serving clients yet: the log directories have not applied the metadata")
        }
        if !wasFenced, isFenced {
            logger.warning(
                "broker", message: "fenced by the controller; it leads no partition until a heartbeat unfences it")
        }
    }

    // MARK: Controlled shutdown

    /// Asks the controller to move all leaderships away; `completion` runs when it allows the shutdown, or after a
    /// timeout.
    func shutDown(_ completion: @escaping () -> Void) {
        let before = state
        state = .stopping
        guard case .registered(let registration) = before else { return completion() }
        if case .scheduled(let timer) = registration.heartbeat { loop.cancel(timer) }
        requestShutdown(registration.epoch, until: loop.now + NodeLifecycle.shutdownTimeout, completion: completion)
    }

    private func requestShutdown(_ epoch: Int64, until deadline: Instant, completion: @escaping () -> Void) {
        let requestDeadline = min(deadline, loop.now + NodeLifecycle.shutdownRequestTimeout)
        controllerClient.send(heartbeat(epoch, wantsShutdown: true), deadline: requestDeadline) { result in
            switch result {
            case .success(let response) where !response.errorCode.isError && !response.shouldShutDown:
                // Other brokers have not applied the new leaders yet.
                guard self.loop.now < deadline else {
                    self.logger.warning(
                        "broker",
                        message:
                            "stopping although the controller has not allowed it in time; clients may have to find new leaders"
                    )
                    return completion()
                }
                _ = self.loop.schedule(at: self.loop.now + NodeLifecycle.shutdownRetryDelay) {
                    self.requestShutdown(epoch, until: deadline, completion: completion)
                }
            case .success(let response) where !response.errorCode.isError: completion()
            case .failure(.timedOut):
                // All nodes stop together, or this one cannot reach the others. Its logs are closed all the same.
                self.logger.warning(
                    "broker",
                    message:
                        "stopping without a controlled shutdown: no controller responded, so new leaders wait for the session to expire"
                )
                completion()
            case .success, .failure:
                // The logs are closed even if the metadata log takes no records, so that the next start need not check
                // them.
                self.logger.error(
                    "broker", message: "the controlled shutdown failed; new leaders wait for the session to expire",
                    fields: [("reason", result.reason(\.errorCode))])
                completion()
            }
        }
    }
}

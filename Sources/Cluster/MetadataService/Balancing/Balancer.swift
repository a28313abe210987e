// Runs the partition balancer: periodically plans a step on the thread pool, appends its records and logs progress.
// Exists only while this node is the active controller and `martlet.balance` is enabled.
//
// Owner: the controller's loop.

package import Balance
import Basics
import ClusterImage
import Configuration
import Controller
import Environment
import KafkaConnection
import KafkaProtocol

/// The balancer's state, for metrics.
package struct BalanceStatus: Sendable {
    package var report: BalanceReport
    /// The number of moves that this controller has started, by reason.
    package var moveCounts: [BalanceMove.Reason: Int] = [:]
}

final class Balancer {
    /// The minimum time between steps, unless the configured interval is shorter.
    private static let stepDelay: Duration = .seconds(1)

    private unowned let driver: MetadataDriver
    private var loads = BalanceLoads()
    private(set) var status: BalanceStatus
    /// The image on which the last step was planned.
    private var image: ClusterImage
    /// The brokers that could not become leaders in the last step.
    private var unreachedBrokers: [NodeId: String] = [:]
    /// The replica moves in progress at the end of the last step.
    private var activeReplicaMoves: [BalanceMove] = []
    private var isStepInProgress = false
    /// Whether a change during the current step calls for another step soon.
    private var hasPendingChanges = false
    private var isClosed = false
    private lazy var timer = EarliestTimer(on: driver.loop) { [weak self] in self?.beginStep() }

    init(_ driver: MetadataDriver) {
        self.driver = driver
        image = driver.controller.image
        status = BalanceStatus(
            report: BalanceReport(
                image.balanceSettings(driver.node), reason: "the controller is computing its first plan"))
        loads.updateDownBrokers(of: image, at: driver.loop.now)
        beginStepSoon()
    }

    func close() {
        isClosed = true
        timer.cancel()
    }

    private var interval: Duration { driver.controller.image.balanceSettings(driver.node).interval }

    func record(_ load: BalanceLoads.Load, of broker: NodeId) {
        if loads.record(load, of: broker, in: driver.controller.image, at: driver.loop.now) { beginStepSoon() }
    }

    func imageChanged() {
        let currentImage = driver.controller.image
        loads.updateDownBrokers(of: currentImage, at: driver.loop.now)
        if !driver.controller.hasSameBrokers(as: image) || activeReplicaMoves.contains(where: { !isRunning($0) }) {
            beginStepSoon()
        }
    }

    func reachabilityChanged() {
        if driver.unreachedBrokers != unreachedBrokers { beginStepSoon() }
    }

    private func partition(of move: BalanceMove) -> PartitionImage? {
        driver.controller.image.topic(named: move.partition.topic)?.partitions[move.partition.partition]
    }

    private func isRunning(_ copy: BalanceMove) -> Bool { partition(of: copy)?.adding == [copy.to] }

    private func beginStepSoon() {
        if isStepInProgress {
            hasPendingChanges = true
        } else {
            timer.set(driver.loop.now + min(Balancer.stepDelay, interval))
        }
    }

    // MARK: Steps

    private func beginStep() {
        guard !isClosed else { return }
        isStepInProgress = true
        hasPendingChanges = false
        image = driver.controller.image
        unreachedBrokers = driver.unreachedBrokers
        loads.prune(to: image)
        logFinishedMoves()
        let controller = driver.controller
        let loads = loads
        let limits = driver.replicaLimits
        let unreached = unreachedBrokers
        let loop = driver.loop
        let now = loop.now
        let wallClock = driver.environment.clock.wallClock
        let balancer = Confined(self, to: loop)
        driver.environment.pool(for: .metadata).run {
            let decision = controller.planBalanceStep(
                loads, replicaLimits: limits, unreachedBrokers: unreached, now: now, wallClock: wallClock)
            loop.post { balancer.value.execute(decision) }
        }
    }

    private func execute(_ decision: BalanceDecision) {
        guard !isClosed else { return }
        guard driver.controller.isCurrent(decision) else { return finishStep(hasMoved: true) }
        let step = decision.step
        logChanges(to: step.report)
        status.report = step.report
        activeReplicaMoves = step.report.copies
        guard !decision.records.isEmpty else { return finishStep(hasMoved: false) }
        driver.append(decision.records) { [self] failure in
            guard !isClosed else { return }
            if let failure {
                driver.logger.warning(
                    "controller", message: "the balancer cannot start its moves; retrying",
                    fields: [("reason", "\(failure)")])
            } else {
                record(step)
            }
            finishStep(hasMoved: failure == nil && !(step.movesToStart.isEmpty && step.cancellations.isEmpty))
        }
    }

    private func finishStep(hasMoved: Bool) {
        isStepInProgress = false
        if hasMoved || hasPendingChanges { beginStepSoon() } else { timer.set(driver.loop.now + interval) }
    }

    // MARK: Logging

    private func record(_ step: BalanceStep) {
        for move in step.movesToStart.map(\.move) {
            status.moveCounts[move.reason, default: 0] += 1
            if move.kind == .replica { activeReplicaMoves.append(move) }
            let text = move.kind == .replica ? "the balancer is copying a replica" : "the balancer is moving a leader"
            driver.logger.info(
                "controller", message: text,
                fields: fields(move) + [("bytes", "\(move.bytes)"), ("reason", move.explanation)])
        }
        for move in step.cancellations.map(\.move) {
            activeReplicaMoves.removeAll { $0.partition == move.partition }
            driver.logger.warning(
                "controller", message: "the balancer canceled a replica move",
                fields: fields(move) + [("reason", move.explanation)])
        }
    }

    private func fields(_ move: BalanceMove) -> [(String, String)] {
        [("partition", "\(move.partition)"), ("from", "\(move.from)"), ("to", "\(move.to)")]
    }

    private func logFinishedMoves() {
        for copy in activeReplicaMoves where !isRunning(copy) {
            let didComplete = partition(of: copy)?.replicas.contains(copy.to) ?? false
            let text =
                didComplete
                ? "the balancer moved a replica" : "a replica move started by the balancer was canceled externally"
            driver.logger.info("controller", message: text, fields: fields(copy))
        }
        activeReplicaMoves = activeReplicaMoves.filter(isRunning)
    }

    private func logChanges(to report: BalanceReport) {
        let before = status.report
        let logger = driver.logger
        let alreadyLost = before.brokers.filter { $0.state == "lost" }.map(\.id)
        for broker in report.brokers
        where broker.state == "lost" && broker.current.replicas > 0 && !alreadyLost.contains(broker.id) {
            logger.warning(
                "controller",
                message:
                    """
                    a broker has been down for martlet.balance.replace.after.ms; the balancer plans to replace \
                    its replicas
                    """,
                fields: [("broker", "\(broker.id)"), ("replicas", "\(broker.current.replicas)")])
        }
        if let first = report.obstacles.first, before.obstacles.isEmpty {
            logger.warning(
                "controller",
                message: "the balancer cannot make some required moves; run martlet cluster balance to list them",
                fields: [
                    ("count", "\(report.obstacleCount)"), ("partition", "\(first.partition)"), ("reason", first.reason),
                ])
        }
        guard report.state != before.state || report.reason != before.reason else { return }
        let cost = [("moves", "\(report.moves.count)"), ("bytes", "\(report.bytesToCopy)")]
        switch report.state {
        case .paused where before.state == .paused && !before.brokers.isEmpty:
            logger.info(
                "controller", message: "the balancer is still paused", fields: [("reason", report.reason)],
                atMostEvery: .seconds(10))
        case .paused: logger.info("controller", message: "the balancer is paused", fields: [("reason", report.reason)])
        case .balanced: logger.info("controller", message: "the balancer has nothing to move")
        case .suggesting:
            logger.info(
                "controller", message: "the balancer suggests moves; run martlet cluster balance to list them",
                fields: cost)
        case .moving: logger.info("controller", message: "the balancer is executing a plan", fields: cost)
        case .off: break
        }
    }
}

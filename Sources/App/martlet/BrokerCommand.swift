// `martlet broker [server.properties] [--set key=value]…`: runs a node until a signal stops it. Exits with 1 after a
// failed startup, a fatal error or an unclean shutdown.

import Basics
import Broker
import Bytes
import CommandKit
import Commands
import Configuration
import Environment
import HttpEndpoints
import Log
import MetadataService
import Reactor
import S3
import Synchronization

enum BrokerCommand {
    static let spec = CommandSpec(
        name: "broker", summary: "Run a node in the foreground.", arguments: "[server.properties]",
        details:
            "--set overrides KAFKA_* and MARTLET_* environment variables, which override the file.",
        options: BrokerOptions.specs,
        examples: [
            ("martlet broker", "run a node on localhost:9092 with its data in ./data"),
            (
                "martlet broker server.properties --set log.dirs=/srv/martlet",
                "read the configuration from a file and override one setting"
            ),
        ],
        isClient: false, runReturningExitCode: run)

    @Sendable static func run(_ arguments: Arguments) throws -> Int32 {
        Process.logCrashes(version: programVersion)
        Process.mapLargeBlocks()
        let options = try BrokerOptions(arguments)
        let node = try options.configuration()
        let threads = node[BrokerKeys.threads]
        // Leave one CPU for kernel networking, disk I/O and other processes. An event loop that shares its CPU takes up
        // to twice as long per request.
        let runtime = try RealEnvironment.make(
            loopCount: threads > 0 ? threads : max(1, ProcessorLimit.current - 1),
            poolThreads: node[BrokerKeys.poolThreads])
        let logger = Logger(clock: runtime.environment.clock) { Process.write($0, toStandardError: true) }
        if Build.isQuick {
            logger.info(
                "broker", message: "this is a partially optimized build from make run; use make build for production")
        }
        runtime.start()
        let notifier = SystemdNotifier.begin(runtime.environment)
        let shutdown = GracefulShutdown(runtime, notifier: notifier, logger: logger)
        let admin: AdminServer
        do {
            try handleSignals(runtime, notifier: notifier, shutdown: shutdown) {
                ConfigurationReload.logChanges(options, running: node, logger: logger)
            }
            let halt: @Sendable (StartFailure) -> Void = { reason in
                logger.error("broker", message: "exiting after a fatal error", fields: [("reason", "\(reason)")])
                Process.exit(1)
            }
            let progress = RecoveryProgress()
            admin = try AdminServer.start(node, environment: runtime.environment, progress: progress, logger: logger)
            let bucket: any Bucket =
                node.hasBucket
                ? S3Bucket(
                    node, variables: Process.environmentVariables, clock: runtime.environment.clock, logger: logger)
                : NoBucket()
            // Runs before the first response is sent, because that client may immediately request metrics or send a
            // signal.
            let onOpen: @Sendable (Broker) -> Void = { [admin] broker in
                admin.attach(broker)
                shutdown.brokerStarted(broker)
            }
            try Broker.start(
                runtime.environment, configuration: node, logger: logger, progress: progress, bucket: bucket,
                onOpen: onOpen, onHalt: halt
            ) { failure in
                guard let failure else { return announceReady(notifier, logger: logger) }
                if case .stopped = failure { return }
                logger.error("broker", message: "cannot start", fields: [("reason", "\(failure)")])
                Process.exit(1)
            }
        } catch {
            Process.write("martlet broker: \(error)\(advice(on: error))\n", toStandardError: true)
            Process.exit(1)
        }
        // Wait for the thread pool to drain, so that no file is left half written.
        runtime.join()
        admin.stop()
        Process.exit(shutdown.isClean ? 0 : 1)
    }

    /// SIGTERM and SIGINT stop the node. SIGHUP reloads the certificates, reopens the audit log and then calls
    /// `reload`.
    private static func handleSignals(
        _ runtime: RealEnvironment, notifier: Confined<SystemdNotifier>, shutdown: GracefulShutdown,
        reload: @escaping @Sendable () -> Void
    ) throws {
        try runtime.onSignal { signal in
            if signal != .hangUp { return shutdown.requestStop() }
            notifier.value.reload {
                shutdown.reloadFiles()
                reload()
            }
        }
    }

    private static func announceReady(_ notifier: Confined<SystemdNotifier>, logger: Logger) {
        notifier.value.notifyReady()
        // Testcontainers and scripts wait for this Kafka log line.
        logger.info("broker", message: "Transitioning from RECOVERY to RUNNING")
        Process.releaseCodePages()
    }

    /// Returns a suggested fix for a startup error whose message does not include one.
    private static func advice(on error: any Error) -> String {
        guard case StartFailure.network(let listener, let reason)? = error as? StartFailure,
            reason.kind == .addressInUse
        else {
            return ""
        }
        let key = NodeConfiguration.adminListenerKey
        let setting = listener.contains(key) ? "\(key)=http://127.0.0.1:9744" : "listeners=PLAINTEXT://127.0.0.1:9192"
        return ". Stop the process that is using the address, or choose another port: --set \(setting)"
    }
}

/// Stops the node after a signal. If the signal arrives while the logs are being opened, the stop begins afterwards.
private final class GracefulShutdown: Sendable {
    private let state = Mutex<(isRequested: Bool, isClean: Bool, broker: Broker?)>((false, true, nil))
    private let runtime: RealEnvironment
    private let notifier: Confined<SystemdNotifier>
    private let logger: Logger

    init(_ runtime: RealEnvironment, notifier: Confined<SystemdNotifier>, logger: Logger) {
        self.runtime = runtime
        self.notifier = notifier
        self.logger = logger
    }

    /// Whether the node has stopped cleanly.
    var isClean: Bool { state.withLock { $0.isClean } }

    /// Must be called on event loop 0.
    func requestStop() {
        notifier.value.notifyStopping()
        let broker = state.withLock { state in
            state.isRequested = true
            return state.broker
        }
        if let broker { stop(broker) }
    }

    /// Reloads the certificates and reopens the audit log. Blocks on file I/O.
    func reloadFiles() { state.withLock(\.broker)?.reloadFiles() }

    func brokerStarted(_ broker: Broker) {
        let isRequested = state.withLock { state in
            state.broker = broker
            return state.isRequested
        }
        if isRequested { stop(broker) }
    }

    private func stop(_ broker: Broker) {
        broker.stop { [self] failure in
            if let failure {
                logger.error("broker", message: "the shutdown was not clean", fields: [("reason", "\(failure)")])
                state.withLock { $0.isClean = false }
            }
            runtime.stop()
        }
    }
}

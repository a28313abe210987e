// Supervises the nodes of `martlet cluster try`. Each node is a child process that is restarted when it exits. If a
// node cannot be launched or keeps exiting early, the whole cluster is stopped.

import Basics
import Bytes
import CommandKit
import Commands
import Environment
import Reactor
import Synchronization

/// Tracks the running node processes and coordinates their shutdown. Thread-safe.
final class LocalClusterSupervisor: Sendable {
    private struct State {
        var running: [Int: ChildProcess] = [:]
        var isStopping = false
        /// The failure that stopped the cluster, if any.
        var problem: String?
    }

    private let state = Mutex(State())
    private let stateChanged = ConditionLock()

    var isStopping: Bool { state.withLock(\.isStopping) }

    /// The failure that stopped the cluster; nil if the user requested the stop.
    var problem: String? { state.withLock(\.problem) }

    /// Shuts down all nodes gracefully. Only the first reason is kept.
    func stop(because problem: String? = nil) {
        let running = state.withLock { state in
            if !state.isStopping { state.problem = problem }
            state.isStopping = true
            return state.running
        }
        for node in running.values { node.terminate() }
        stateChanged.withLock { stateChanged.wakeAll() }
    }

    /// Starts a process and returns it; nil if shutdown has begun.
    func start(_ number: Int, make: () throws -> ChildProcess) rethrows -> ChildProcess? {
        try state.withLock { state in
            guard !state.isStopping else { return nil }
            let process = try make()
            state.running[number] = process
            return process
        }
    }

    func nodeExited(_ number: Int) {
        state.withLock { $0.running[number] = nil }
        stateChanged.withLock { stateChanged.wakeAll() }
    }

    /// Blocks until a stop is requested and all nodes have exited. Kills any node still running `limit` after the
    /// request.
    func waitForExit(killingAfter limit: Duration) {
        stateChanged.withLock { while !isStopping { stateChanged.wait() } }
        let end = SystemClock().now + limit
        stateChanged.withLock {
            while state.withLock({ !$0.running.isEmpty }), stateChanged.wait(untilNanoseconds: end.nanoseconds) {}
        }
        for node in state.withLock(\.running).values { node.kill() }
    }

    /// Blocks for `delay`, or until a stop is requested.
    func wait(_ delay: Duration) {
        let end = SystemClock().now + delay
        stateChanged.withLock {
            while !isStopping, stateChanged.wait(untilNanoseconds: end.nanoseconds) {}
        }
    }
}

/// One supervised node. `run` blocks its thread until the cluster stops.
struct LocalClusterNode: Sendable {
    /// If a node exits within this time `maxEarlyExits` times in a row, the cluster is stopped.
    private static let earlyExitThreshold = Duration.seconds(10)
    private static let maxEarlyExits = 3
    private static let restartDelay = Duration.seconds(3)

    let number: Int
    /// The directory that holds the node's server.properties, log and PID file.
    let directory: String
    let program: String
    let files: any FileSystem

    func run(among nodes: LocalClusterSupervisor) {
        var earlyExits = 0
        while !nodes.isStopping {
            let startTime = SystemClock().now
            do {
                guard let process = try nodes.start(number, make: start) else { return }
                let status = process.wait()
                nodes.nodeExited(number)
                guard !nodes.isStopping else { return }
                // Being killed by a signal does not count toward the restart limit.
                var exitedEarly = false
                if case .exited = status {
                    exitedEarly = SystemClock().now < startTime + LocalClusterNode.earlyExitThreshold
                }
                earlyExits = exitedEarly ? earlyExits + 1 : 0
                Diagnostics.print("node \(number) \(LocalClusterNode.text(status)): \(lastLogLine())")
            } catch {
                return nodes.stop(because: "node \(number) cannot be started: \(error)")
            }
            guard earlyExits < LocalClusterNode.maxEarlyExits else {
                return nodes.stop(because: "node \(number) keeps exiting after startup; see \(directory)/broker.log")
            }
            Diagnostics.print("restarting the node in 3 s")
            nodes.wait(LocalClusterNode.restartDelay)
        }
    }

    private func start() throws -> ChildProcess {
        let variables = ["MARTLET_TRIAL_PROGRAM=\(program)", "MARTLET_TRIAL_FOLDER=\(directory)"].map { Array($0.utf8) }
        let process = try ChildProcess(
            shell:
                #"cd "$MARTLET_TRIAL_FOLDER" && exec "$MARTLET_TRIAL_PROGRAM" broker server.properties 2>>broker.log"#,
            variables: variables, excludedPrefix: "MARTLET_TRIAL_", input: ByteSlice([]))
        try files.writeText("\(process.pid)\n", to: directory + "/pid")
        return process
    }

    private static func text(_ status: ChildProcess.TerminationStatus) -> String {
        switch status {
        case .exited(let code): "exited with code \(code)"
        case .killed(let signal): "was killed by signal \(signal)"
        }
    }

    private func lastLogLine() -> String {
        let log = directory + "/broker.log"
        guard let file = try? files.open(log, mode: .read), let size = try? file.size(),
            let end = try? file.read(at: max(0, size - 10_000), count: min(size, 10_000)),
            let line = String(decoding: end.array, as: UTF8.self).split(separator: "\n").last
        else { return "no log output" }
        return String(line)
    }
}

extension FileSystem {
    /// Writes a small file without syncing it.
    func writeText(_ text: String, to path: String) throws(FileError) {
        let file = try open(path, mode: .replace)
        try file.write([ByteSlice(Array(text.utf8))], at: 0)
    }
}

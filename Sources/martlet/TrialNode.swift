// A node of a cluster for trying: a process of its own, which is started again when it dies.

import Basics
import Bytes
import CommandKit
import Commands
import Environment
import Reactor
import Synchronization

/// The nodes, and the end of all of them. Any thread may call.
final class TrialNodes: Sendable {
    private struct State {
        var running: [Int: ChildProcess] = [:]
        var isStopping = false
        /// Why a node cannot run.
        var problem: String?
    }

    private let state = Mutex(State())
    private let change = WaitPoint()

    var isStopping: Bool { state.withLock(\.isStopping) }

    /// Why the nodes stopped by themselves; nil if they were asked to.
    var problem: String? { state.withLock(\.problem) }

    /// Stops all nodes in order. Only the first reason counts.
    func stop(because problem: String? = nil) {
        let running = state.withLock { state in
            if !state.isStopping { state.problem = problem }
            state.isStopping = true
            return state.running
        }
        for node in running.values { node.terminate() }
        change.locked { change.wakeAll() }
    }

    /// Starts a process and returns it; nil if the nodes stop.
    func start(_ number: Int, _ make: () throws -> ChildProcess) rethrows -> ChildProcess? {
        try state.withLock { state in
            guard !state.isStopping else { return nil }
            let process = try make()
            state.running[number] = process
            return process
        }
    }

    func ended(_ number: Int) {
        state.withLock { $0.running[number] = nil }
        change.locked { change.wakeAll() }
    }

    /// Waits until all have ended, and kills those that take longer than `limit` after the request to stop.
    func waitForEnd(killingAfter limit: Duration) {
        change.locked { while !isStopping { change.wait() } }
        let end = SystemClock().now + limit
        change.locked {
            while state.withLock({ !$0.running.isEmpty }), change.wait(untilNanoseconds: end.nanoseconds) {}
        }
        for node in state.withLock(\.running).values { node.kill() }
    }

    /// Waits for `delay`, or until the nodes stop.
    func wait(_ delay: Duration) {
        let end = SystemClock().now + delay
        change.locked {
            while !isStopping, change.wait(untilNanoseconds: end.nanoseconds) {}
        }
    }
}

/// One node. Its `run` keeps a thread busy until the nodes stop.
struct TrialNode: Sendable {
    /// A node that ends sooner than that, so often in a row, will not do better the next time.
    private static let briefTime = Duration.seconds(10)
    private static let briefTimesMax = 3
    private static let restartDelay = Duration.seconds(3)

    let number: Int
    /// The folder with the node's server.properties, log and process id.
    let folder: String
    let program: String
    let files: any FileSystem

    func run(among nodes: TrialNodes) {
        var briefTimes = 0
        while !nodes.isStopping {
            let begin = SystemClock().now
            do {
                guard let process = try nodes.start(number, start) else { return }
                let ending = process.wait()
                nodes.ended(number)
                guard !nodes.isStopping else { return }
                // A node that a signal ended may be started again as often as that happens.
                var isBrief = false
                if case .exited = ending { isBrief = SystemClock().now < begin + TrialNode.briefTime }
                briefTimes = isBrief ? briefTimes + 1 : 0
                Diagnostics.print("node \(number) \(TrialNode.text(ending)): \(lastLine())")
            } catch {
                return nodes.stop(because: "node \(number) cannot be started: \(error)")
            }
            guard briefTimes < TrialNode.briefTimesMax else {
                return nodes.stop(because: "node \(number) cannot run; all that it said is in \(folder)/broker.log")
            }
            Diagnostics.print("it is started again in 3 s")
            nodes.wait(TrialNode.restartDelay)
        }
    }

    private func start() throws -> ChildProcess {
        let variables = ["MARTLET_TRIAL_PROGRAM=\(program)", "MARTLET_TRIAL_FOLDER=\(folder)"].map { Array($0.utf8) }
        let process = try ChildProcess(
            shell: #"cd "$MARTLET_TRIAL_FOLDER" && exec "$MARTLET_TRIAL_PROGRAM" broker server.properties 2>>broker.log"#,
            variables: variables, prefix: "MARTLET_TRIAL_", input: ByteSlice([]))
        try files.writeText("\(process.identifier)\n", to: folder + "/pid")
        return process
    }

    private static func text(_ ending: ChildProcess.Ending) -> String {
        switch ending {
        case .exited(let code): "ended with code \(code)"
        case .killed(let signal): "was ended by signal \(signal)"
        }
    }

    private func lastLine() -> String {
        let log = folder + "/broker.log"
        guard let file = try? files.open(log, .read), let size = try? file.size(),
            let end = try? file.read(at: max(0, size - 10_000), count: min(size, 10_000)),
            let line = String(decoding: end.array, as: UTF8.self).split(separator: "\n").last
        else { return "it has logged nothing" }
        return String(line)
    }
}

extension FileSystem {
    /// Writes a small file whose loss does no harm.
    func writeText(_ text: String, to path: String) throws(FileError) {
        let file = try open(path, .replace)
        try file.write([ByteSlice(Array(text.utf8))], at: 0)
    }
}

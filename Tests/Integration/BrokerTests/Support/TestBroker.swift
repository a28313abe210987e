// A complete broker in the test process, with real threads, files and sockets.

import Basics
import Broker
import Bytes
import Configuration
import Environment
import Foundation
import Reactor
import Synchronization
import TestKit

/// Captures a broker's log output.
final class LogLines: Sendable {
    private let lines = Mutex<[String]>([])

    func add(_ line: String) { lines.withLock { $0.append(line) } }

    /// Returns the lines that contain `text`.
    func containing(_ text: String) -> [String] { lines.withLock { $0.filter { $0.contains(text) } } }
}

/// A running broker. Its log directory exists until the test ends. The directory lock is held until the process exits,
/// so a restarted broker needs a copy.
final class TestBroker {
    private let real: RealEnvironment
    private let broker: Broker
    let directory: String
    let log = LogLines()
    /// The cluster ID, if the test sets one.
    let cluster: String
    let port: UInt16
    /// The broker epoch of each simulated broker.
    var fakeBrokerEpochs: [Int32: Int64] = [:]
    /// The heartbeat connections of the simulated brokers. Nothing listens at their advertised addresses, so they would
    /// be considered dead if these connections closed.
    var connections: [Peer] = []
    /// The broker epoch.
    var epoch: Int64 { broker.brokerEpoch }
    /// The ports of all listeners, with controller listeners first.
    var ports: [UInt16] { broker.addresses.map(\.port) }
    /// The port for clients.
    var clientPort: UInt16 { ports.last ?? port }

    init(directory: String, _ settings: [String: String] = [:]) throws {
        var values = [
            ConfiguredValue(key: "listeners", value: "PLAINTEXT://127.0.0.1:0", origin: .flag),
            ConfiguredValue(key: "log.dirs", value: directory, origin: .flag),
        ]
        for (key, value) in settings.sorted(by: { $0.key < $1.key }) {
            values.append(ConfiguredValue(key: key, value: value, origin: .flag))
        }
        self.directory = directory
        cluster = settings["cluster.id"] ?? ""
        let node = try NodeConfiguration(values)
        // All test brokers share this process and together exceed the default limit of 1,024 open files.
        _ = Reactor.Process.raiseOpenFileLimit()
        real = try RealEnvironment.make(loopCount: 2, poolThreads: 2)
        real.start()
        let started = Inbox<String>()
        let log = log
        broker = try Broker.start(
            real.environment, configuration: node, logger: Logger(clock: SystemClock()) { log.add($0) },
            onHalt: { started.put("\($0)") }
        ) { failure in
            started.put(failure.map { "\($0)" } ?? "")
        }
        let failure = started.first()
        guard failure == "", let address = broker.addresses.first else {
            throw TestFailure("the broker did not start: \(failure ?? "no word of it")")
        }
        port = address.port
    }

    /// Copies a log directory so that another broker can start from its current contents.
    static func copy(_ directory: String) throws -> String {
        let target = directory + "+"
        try FileManager.default.copyItem(atPath: directory, toPath: target)
        return target
    }

    /// Simulates a crash by stopping the broker's threads without a clean shutdown.
    func kill() {
        real.stop()
        real.join()
    }

    func stop() throws {
        let stopped = Inbox<String>()
        broker.stop { failure in stopped.put(failure.map { "\($0)" } ?? "") }
        let failure = stopped.first()
        kill()
        if failure != "" { throw TestFailure("the broker did not stop: \(failure ?? "no word of it")") }
    }
}

/// Runs `body` with a broker on an empty log directory, then stops the broker.
func withBroker(_ settings: [String: String] = [:], _ body: (TestBroker) throws -> Void) throws {
    try withDirectory { directory in
        let broker = try TestBroker(directory: directory, settings)
        do {
            try body(broker)
        } catch {
            broker.kill()
            throw error
        }
        try broker.stop()
    }
}

/// Runs `body` with the path of an empty directory, then removes the directory and all copies of it.
func withDirectory(_ body: (String) throws -> Void) throws {
    let files = FileManager.default
    // Prefer an in-memory file system, because disk syncs would dominate the test time.
    let parent = files.isWritableFile(atPath: "/dev/shm") ? "/dev/shm" : NSTemporaryDirectory()
    let root = parent + "/martlet-broker-\(ProcessInfo.processInfo.processIdentifier)-\(UUID())"
    try files.createDirectory(atPath: root + "/data", withIntermediateDirectories: true)
    defer { try? files.removeItem(atPath: root) }
    try body(root + "/data")
}

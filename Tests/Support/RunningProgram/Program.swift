// The real program as a process, and a broker of it on a port of its own.

package import Foundation
import Glibc

/// What a run of the program gave.
package struct Run {
    package var code: Int32
    package var output: Data
    package var errors: String

    package var text: String { String(decoding: output, as: UTF8.self) }
    package var lines: [String] { text.split(separator: "\n").map(String.init) }
}

package enum Program {
    package static let url = URL(fileURLWithPath: CommandLine.arguments[0]).deletingLastPathComponent()
        .appendingPathComponent("martlet")

    /// Runs `martlet` to its end, with files for the streams, so that no pipe can fill up.
    package static func run(_ arguments: [String], input: Data = Data(), variables: [String: String] = [:]) throws
        -> Run
    {
        let directory = try TemporaryDirectory()
        let inputFile = directory.url.appendingPathComponent("input")
        let outputFile = directory.url.appendingPathComponent("output")
        let errorFile = directory.url.appendingPathComponent("errors")
        try input.write(to: inputFile)
        for file in [outputFile, errorFile] { try Data().write(to: file) }
        let child = try Spawned(
            url, arguments, variables: variables, input: inputFile, output: outputFile, errors: errorFile)
        let code = child.wait()
        return Run(
            code: code, output: try Data(contentsOf: outputFile),
            errors: String(decoding: try Data(contentsOf: errorFile), as: UTF8.self))
    }
}

/// A folder that goes with its last reference.
package final class TemporaryDirectory {
    package let url: URL

    package init() throws {
        url = FileManager.default.temporaryDirectory.appendingPathComponent("martlet-command-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: url, withIntermediateDirectories: true)
    }

    deinit { try? FileManager.default.removeItem(at: url) }
}

/// A broker that runs until the value goes.
package final class RunningBroker {
    package let directory: TemporaryDirectory
    package let port: Int
    private let child: Spawned

    /// Takes settings as `key=value`.
    package init(_ settings: [String] = []) throws {
        directory = try TemporaryDirectory()
        let log = directory.url.appendingPathComponent("log")
        guard unsafe mkfifo(log.path, 0o600) == 0 else { throw NoBroker(log: "no pipe: error \(errno)") }
        // Open for both, so that neither side waits for the other to open it.
        let reading = unsafe open(log.path, O_RDWR | O_CLOEXEC)
        defer { close(reading) }
        child = try Spawned(
            Program.url,
            ["broker"]
                + (["listeners=PLAINTEXT://127.0.0.1:0", "log.dirs=\(directory.url.path)/data"] + settings).flatMap {
                    ["--set", $0]
                },
            variables: [:], input: nil, output: nil, errors: log)
        port = try RunningBroker.port(in: reading, of: child)
    }

    /// Reads the log until it tells the address.
    private static func port(in log: Int32, of child: Spawned) throws -> Int {
        var text = ""
        var poll = pollfd(fd: log, events: Int16(POLLIN), revents: 0)
        while unsafe Glibc.poll(&poll, 1, 10_000) == 1 || child.isRunning {
            var bytes = [UInt8](repeating: 0, count: 4096)
            let count = unsafe read(log, &bytes, bytes.count)
            guard count > 0 else { break }
            text += String(decoding: bytes[..<count], as: UTF8.self)
            guard let range = text.range(of: "listeners=127.0.0.1:") else { continue }
            let digits = text[range.upperBound...].prefix { $0.isNumber }
            guard text[range.upperBound...].contains(where: { !$0.isNumber }), let port = Int(digits) else { continue }
            return port
        }
        throw NoBroker(log: text)
    }

    deinit { child.terminate() }

    package struct NoBroker: Error { var log: String }

    /// Runs a command against this broker.
    package func martlet(_ arguments: String..., input: Data = Data()) throws -> Run {
        try Program.run(arguments, input: input, variables: ["MARTLET_BROKERS": "127.0.0.1:\(port)"])
    }

    package func create(_ topic: String, partitions: Int = 1) throws {
        let run = try martlet("topic", "create", topic, "--partitions", "\(partitions)")
        if run.code != 0 { throw NoBroker(log: run.errors) }
    }
}

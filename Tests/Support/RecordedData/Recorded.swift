// The recorded data of a real Apache Kafka, unpacked: frames, conversations and data folders.

package import Foundation
import RunningProgram

package enum Recorded {
    private static let root = packageRoot

    private static let unpacked = Result<URL, any Error> {
        try run(root.appendingPathComponent("Tests/Support/RecordedData/unpack"), [])
        return root.appendingPathComponent(".build/recorded")
    }

    /// Where the files lie that `README.md` beside this file lists. They are for reading only.
    package static var directory: URL { get throws { try unpacked.get() } }

    package static func bytes(_ name: String) throws -> [UInt8] {
        Array(try Data(contentsOf: try directory.appendingPathComponent(name)))
    }

    package static func text(_ name: String) throws -> String { String(decoding: try bytes(name), as: UTF8.self) }

    /// Unpacks an archive, such as `data-clean`, below `path`. With `members`, only files whose paths match it.
    package static func unpack(_ archive: String, to path: String, members: String = "*") throws {
        let file = try directory.appendingPathComponent("\(archive).tar")
        try run(
            URL(fileURLWithPath: "/usr/bin/env"), ["tar", "-xf", file.path, "-C", path, "--wildcards", members])
    }

    private static func run(_ program: URL, _ arguments: [String]) throws {
        let directory = try TemporaryDirectory()
        let errors = directory.url.appendingPathComponent("errors")
        let code = try Spawned(program, arguments, variables: [:], input: nil, output: nil, errors: errors).wait()
        if code != 0 {
            let text = try String(contentsOf: errors, encoding: .utf8)
            throw Failure(description: "\(program.path) \(arguments): exit code \(code)\n\(text)")
        }
    }

    private struct Failure: Error, CustomStringConvertible {
        var description: String
    }
}

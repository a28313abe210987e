// End-to-end tests of the `martlet log` commands.

import Foundation
import RunningProgram
import Testing

@Suite struct LogCommandTests {
    @Test func `a corrupt directory is verified, repaired and verified again`() throws {
        let broker = try RunningBroker()
        try broker.create("s")
        for value in ["one", "two", "three"] {
            #expect(try broker.martlet("produce", "s", input: Data("\(value)\n".utf8)).code == 0)
        }
        let data = broker.directory.url.appendingPathComponent("data")
        let online = try Program.run(["log", "verify", "--online", data.path])
        #expect(online.code == 0 && online.output.isEmpty, "\(online.text)")
        let whileInUse = try Program.run(["log", "verify", data.path])
        #expect(whileInUse.code == 1 && whileInUse.errors.contains("is in use by a broker"))
        #expect(try Program.run(["log", "repair", data.path, "--truncate", "--execute"]).code == 1)

        let copy = broker.directory.url.appendingPathComponent("copy")
        try FileManager.default.copyItem(at: data, to: copy)
        let log = copy.appendingPathComponent("s-0/00000000000000000000.log")
        var bytes = try Data(contentsOf: log)
        let position = bytes.count / 2
        bytes[position] ^= 1
        try bytes.write(to: log)
        let verification = try Program.run(["log", "verify", copy.path])
        #expect(verification.code == 1 && verification.lines.count == 1)
        #expect(
            verification.text.contains("damaged-batch")
                && verification.text.contains("1 good batches with 1 records after it"))
        let json = try Program.run(["log", "verify", copy.path, "-o", "json", "-q"])
        #expect(json.text.contains("\"recordsBehind\":1") && json.errors.isEmpty)
        #expect(try Program.run(["log", "verify", log.path]).code == 1)

        let dryRun = try Program.run(["log", "repair", copy.path])
        #expect(dryRun.code == 0 && dryRun.text.contains("--drop-damaged removes"))
        #expect(try Data(contentsOf: log) == bytes, "without --execute nothing is changed")
        let withoutStrategy = try Program.run(["log", "repair", copy.path, "--execute"])
        #expect(
            withoutStrategy.code == 2 && withoutStrategy.text.contains("damaged-batch"),
            "what is damaged is said before the question: \(withoutStrategy.text)")
        let withMissingPath = try Program.run(["log", "verify", copy.path, "/nowhere"])
        #expect(withMissingPath.code == 3 && withMissingPath.text == verification.text, "\(withMissingPath.text)")
        #expect(try Program.run(["log", "repair", copy.path, "--drop-damaged", "--execute"]).code == 0)
        #expect(try Program.run(["log", "verify", copy.path]).code == 0)
        #expect(try Data(contentsOf: log).count < bytes.count)
    }

    @Test func `usage errors are reported`() throws {
        #expect(try Program.run(["log", "verify"]).code == 2)
        #expect(try Program.run(["log", "verify", "/nowhere"]).code == 3)
        #expect(try Program.run(["log", "repair", "/nowhere"]).code == 3)
        let both = try Program.run(["log", "repair", "/nowhere", "--truncate", "--drop-damaged"])
        #expect(both.code == 2 && both.errors.contains("cannot be combined"))
    }
}

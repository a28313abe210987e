// Tests that options written in the style of other tools never cause lost records or wrong timestamps.

import Foundation
import RunningProgram
import Testing

@Suite struct MisreadOptionTests {
    @Test(arguments: ["json", "JSON"]) func `--format json prints JSON, and other format names consume nothing`(
        name: String
    ) throws {
        let broker = try RunningBroker()
        #expect(try broker.martlet("queue", "create", "jobs").code == 0)
        #expect(try broker.martlet("queue", "publish", "jobs", input: Data("first\n".utf8)).code == 0)
        for other in ["yaml", "base64", "{{.Value}}"] {
            #expect(try broker.martlet("queue", "get", "jobs", "--format", other).code == 2)
        }
        let runs = [
            try broker.martlet("consume", "queue.jobs", "-e", "-f", name),
            try broker.martlet("topic", "grep", "queue.jobs", "first", "--format", name),
            try broker.martlet("queue", "get", "jobs", "--format=\(name)"),
        ]
        for run in runs { #expect(run.text.contains(#""value":"first""#), "\(run.errors)") }
    }

    @Test func `an equals sign directly after -K is the separator`() throws {
        let broker = try RunningBroker()
        #expect(try broker.martlet("produce", "-K=", "t", input: Data("k=v\n".utf8)).code == 0)
        #expect(try broker.martlet("consume", "t", "-K=:", "-e").text == "k:v\n")
        #expect(try broker.martlet("consume", "t", "-K=", "-e").text == "k=v\n")
    }

    @Test(arguments: [("1790000000", 1), ("1790000000000", 0)])
    func `a JSON timestamp is milliseconds, with one warning if it looks like seconds`(timestamp: String, warnings: Int)
        throws
    {
        let broker = try RunningBroker(["log.retention.ms=-1"])
        let line = "{\"value\":\"x\",\"timestamp\":\(timestamp)}\n"
        let run = try broker.martlet("produce", "t", "--input", "json", input: Data((line + line).utf8))
        #expect(run.errors.ranges(of: "looks like seconds").count == warnings)
        #expect(try broker.martlet("consume", "t", "-e", "-f", "%T\\n").lines == [timestamp, timestamp])
    }
}

// Runs the seeded scenarios, and checks that a seed always produces the same trace.

import Foundation
import Simulation
import Testing

@Suite struct ScenarioTests {
    private static func scenario(_ name: String) throws -> Scenario {
        try #require(Scenario.all.first { $0.name == name })
    }

    private static func expectNoViolations(_ scenario: Scenario, seeds: some Sequence<UInt64>) {
        for seed in seeds {
            let violations = scenario.run(seed).violations
            #expect(violations.isEmpty, "replay: make t ONLY=\(scenario.name) SEED=\(seed) SEEDS=1 TRACE=1")
        }
    }

    @Test(arguments: Scenario.all.map(\.name)) func `a scenario violates no invariant`(name: String) throws {
        let scenario = try Self.scenario(name)
        Self.expectNoViolations(
            scenario, seeds: TestLevel.seeds(standard: scenario.standardSeeds, full: scenario.fullSeeds))
    }

    @Test func `durability guarantees hold after a kill or power loss at any disk operation`() throws {
        let crashPoints = UInt64(2 * CrashSweep.operations(of: 1))
        #expect(crashPoints > 1000 && crashPoints <= CrashSweep.seedsPerWorkload)
        // Kills and power losses alternate, so an odd step samples both.
        let seeds = stride(from: 1, through: crashPoints, by: TestLevel.isFull ? 1 : 101)
        Self.expectNoViolations(try Self.scenario("sweep"), seeds: seeds)
    }

    @Test func `the crash sweep can start at any seed`() throws {
        Self.expectNoViolations(try Self.scenario("sweep"), seeds: [2_746_429_018, UInt64.max])
    }

    @Test func `a share state deletion survives an added partition and two failovers`() throws {
        Self.expectNoViolations(try Self.scenario("share-groups"), seeds: [4_033_429_156])
    }

    @Test func `a refused share group deletion keeps the offsets that a member created meanwhile`() throws {
        Self.expectNoViolations(try Self.scenario("share-groups"), seeds: [1_999_607_210])
    }

    @Test func `a browser sees the confirmed messages behind an open transaction`() throws {
        Self.expectNoViolations(try Self.scenario("queue-model"), seeds: [7_410_635_072])
    }

    @Test func `a browser sees the confirmed messages of the previous leader`() throws {
        Self.expectNoViolations(try Self.scenario("queue-model"), seeds: [143])
    }

    @Test(arguments: TestLevel.seeds(standard: 1, full: 10, from: 0))
    func `the share group scenario exercises offset resets`(block: UInt64) {
        let seeds = block * 40 + 1...block * 40 + 40
        #expect(seeds.contains { ShareGroupScenario.runCountingResets(seed: $0).1 > 0 })
    }

    @Test(arguments: ["shares", "share-groups", "streams"]) func `a seed gives the same trace twice`(name: String)
        throws
    {
        let scenario = try Self.scenario(name)
        #expect(scenario.run(7).traceHash == scenario.run(7).traceHash)
    }

    /// A scenario, its full seed count, and events that must appear in the traces of those seeds.
    private static let tracedScenarios: [(String, Int, [String])] = [
        ("kills", 100, ["POWER CUT", "KILL", "acknowledged"]), ("disk", 100, ["acknowledged"]),
        ("sweep", 100, ["POWER CUT"]), ("commits", 100, ["KILL"]),
        ("groups", 100, ["CRASH", "RESET", "stands still", "lost"]),
        ("replicas", 100, ["POWER CUT", "acknowledged"]), ("raft", 100, ["KILL"]), ("cluster", 3, ["acknowledged"]),
        ("controller", 8, ["stand still", "KILL", "SLOW"]), ("deaths", 10, ["KILL", "cut of", "stall of"]),
        ("transactions", 4, ["committed x", "aborted x", "older protocol", "has copied"]), ("amqp", 3, []),
    ]

    /// Each process has a different hash seed, so this finds code that depends on set or dictionary order. The standard
    /// level skips the two full-cluster scenarios, which are the slowest.
    @Test(arguments: tracedScenarios.filter { TestLevel.isFull || !["cluster", "transactions"].contains($0.0) })
    func `two processes print identical traces`(name: String, fullSeeds: Int, events: [String]) throws {
        let seeds = TestLevel.isFull ? fullSeeds : 1
        let first = try Self.trace(of: name, seeds: seeds)
        let second = try Self.trace(of: name, seeds: seeds)
        #expect(first == second)
        let text = String(decoding: first, as: UTF8.self)
        #expect(text.hasSuffix("\(seeds) passed, 0 failed\n"))
        guard TestLevel.isFull else { return }
        for event in events { #expect(text.contains(event)) }
    }

    private static func trace(of name: String, seeds: Int) throws -> Data {
        let directory = URL(fileURLWithPath: CommandLine.arguments[0]).deletingLastPathComponent()
        let process = Process()
        process.executableURL = directory.appendingPathComponent("simulate")
        process.arguments = ["--seeds", String(seeds), "--trace", "--only", name]
        let output = Pipe()
        process.standardOutput = output
        try process.run()
        let trace = output.fileHandleForReading.readDataToEndOfFile()
        process.waitUntilExit()
        #expect(process.terminationStatus == 0)
        return trace
    }
}

// Simulates quorums of one to seven replicas under every fault they must tolerate. After the faults stop, the quorum
// must elect a leader and commit again.

import Basics
import Simulation
import Testing

@Suite struct QuorumScenarioTests {
    private static func faults(_ body: (inout QuorumScenario.Faults) -> Void) -> QuorumScenario.Faults {
        var faults = QuorumScenario.Faults()
        body(&faults)
        return faults
    }

    private static func run(
        _ seed: UInt64, _ faults: QuorumScenario.Faults, voters: Int, observers: Int, isStatic: Bool = false
    )
        -> QuorumScenario
    {
        var scenario = QuorumScenario(
            seed: seed, voters: voters, observers: observers, faults: faults, isStatic: isStatic)
        for _ in 0..<10 {
            scenario.run(for: .seconds(3))
            scenario.checkMatching()
        }
        scenario.heal()
        let before = scenario.committedCount
        scenario.run(for: .seconds(30))
        scenario.checkMatching()
        #expect(scenario.violations.isEmpty, "seed \(seed): \(scenario.violations.first ?? "")")
        let madeProgress = scenario.committedCount > before + 20
        #expect(madeProgress, "seed \(seed): commits nothing any more: \(scenario.summary)")
        let isSettled = scenario.isSettled
        #expect(isSettled, "seed \(seed): no leader that all follow: \(scenario.summary)")
        return scenario
    }

    @Test func `a single voter becomes leader immediately and commits`() {
        var scenario = QuorumScenario(seed: 1, voters: 1, observers: 0, faults: QuorumScenario.Faults())
        scenario.run(for: .milliseconds(100))
        #expect(scenario.elections == 1 && scenario.committedCount > 0)
    }

    @Test(arguments: TestLevel.seeds(standard: 3, full: 25))
    func `losing unsynced writes loses no committed records`(seed: UInt64) {
        _ = Self.run(seed, Self.faults { $0.kills = true }, voters: Int(seed % 7) + 1, observers: Int(seed % 2))
    }

    @Test(arguments: TestLevel.seeds(standard: 3, full: 25, from: 26))
    func `network faults never produce two leaders in one epoch`(seed: UInt64) {
        let faults = Self.faults {
            $0.lossPercent = 5
            $0.duplicatePercent = 10
            $0.maxDelay = .milliseconds(300)
            $0.partitions = true
        }
        _ = Self.run(seed, faults, voters: Int(seed % 6) + 2, observers: Int(seed % 3))
    }

    @Test(arguments: [true, false])
    func `voters that lose their disks lose no committed records`(isStatic: Bool) {
        let faults = Self.faults {
            $0.kills = true
            $0.partitions = true
            $0.snapshots = true
            $0.diskLoss = true
        }
        var diskLosses = 0
        for seed in TestLevel.seeds(standard: 4, full: 40) {
            diskLosses += Self.run(seed, faults, voters: Int(seed % 4) + 2, observers: 0, isStatic: isStatic).diskLosses
        }
        #expect(diskLosses > 0)
    }

    @Test func `survives all faults combined with snapshots and voter changes`() {
        var elections = 0
        var changes = 0
        var installs = 0
        var truncations = 0
        for seed in TestLevel.seeds(standard: 5, full: 60) {
            let faults = Self.faults {
                $0.lossPercent = 3
                $0.duplicatePercent = 5
                $0.maxDelay = .milliseconds(100)
                $0.maxSync = .milliseconds(100)
                $0.kills = true
                $0.partitions = true
                $0.changes = true
                $0.snapshots = true
            }
            let scenario = Self.run(seed, faults, voters: Int(seed % 5) + 1, observers: 2)
            elections += scenario.elections
            changes += scenario.changesDone
            installs += scenario.installs
            truncations += scenario.truncations
        }
        // The full set of seeds must exercise every kind of event.
        guard TestLevel.isFull else { return }
        #expect(elections > 100 && changes > 20 && installs > 20 && truncations > 5)
    }
}

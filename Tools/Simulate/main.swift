// The simulator's command line. Runs every scenario for each seed, and prints each violation with the command that
// replays it. The same seeds print the same text, except for the timing that `--rate` adds. With `--seconds`, no seed
// starts after that time. `--list` prints the scenario names, and `--marks` the coverage marks that were reached.

import Basics
import Glibc
import Simulation

var seeds: UInt64 = 100
var from: UInt64 = 1
var timeLimit: Duration?
var showsTrace = false
var only: String?
var endsWithFailure = false
var showsRate = false
var showsMarks = false
var revision: String?
var rest = CommandLine.arguments.dropFirst()
while let argument = rest.popFirst() {
    switch argument {
    case "--seeds": seeds = rest.popFirst().flatMap { UInt64($0) } ?? seeds
    case "--from": from = rest.popFirst().flatMap { UInt64($0) } ?? from
    case "--seconds": timeLimit = rest.popFirst().flatMap { Int($0) }.map { .seconds($0) }
    case "--list":
        for scenario in Scenario.all { print(scenario.name) }
        exit(0)
    case "--trace": showsTrace = true
    case "--only": only = rest.popFirst()
    case "--until-failure": endsWithFailure = true
    case "--marks": showsMarks = true
    case "--rate": showsRate = true
    case "--revision": revision = rest.popFirst() ?? revision
    default:
        let names = Scenario.all.map(\.name).joined(separator: "|")
        print(
            """
            simulate [--seeds N] [--from SEED] [--seconds N] [--trace] [--only \(names)] [--until-failure] [--rate] \
            [--marks] [--revision REVISION]
            simulate --list
            """)
        exit(2)
    }
}

if let only, !Scenario.all.contains(where: { $0.name == only }) {
    print("there is no scenario named \(only); expected one of: \(Scenario.all.map(\.name).joined(separator: ", "))")
    exit(2)
}

/// Prints what a line begins with at once: a world may end the process, and is to be known then.
func announce(_ text: String, endsLine: Bool) {
    print(text, terminator: endsLine ? "\n" : "")
    fflush(nil)
}

var failed = 0
var passed = 0
var simulatedSeconds = 0.0
let start = ContinuousClock.now
for seed in from..<from + seeds {
    var isGood = true
    for kind in Scenario.all where only == nil || kind.name == only {
        announce("seed \(seed) \(kind.name)", endsLine: showsTrace)
        let outcome = kind.run(seed)
        simulatedSeconds += outcome.simulatedSeconds
        if showsTrace { for line in outcome.trace { print(line) } }
        print(" events \(outcome.events) trace \(String(outcome.traceHash, radix: 16))")
        if let exemption = outcome.exemption { print("seed \(seed) EXEMPT \(exemption)") }
        for violation in outcome.violations {
            print("seed \(seed) VIOLATION \(kind.name): \(violation)")
            if let revision { print("revision: \(revision)") }
            print("replay: make replay ONLY=\(kind.name) SEED=\(seed)")
        }
        isGood = isGood && outcome.violations.isEmpty
    }
    passed += isGood ? 1 : 0
    failed += isGood ? 0 : 1
    if endsWithFailure, failed > 0 { break }
    if let timeLimit, ContinuousClock.now - start >= timeLimit { break }
}
if showsMarks { for mark in Coverage.reached { print("reached \(mark)") } }
print("\(passed) passed, \(failed) failed")
if showsRate {
    let seconds = Double(clock()) / Double(CLOCKS_PER_SEC)
    let rate = Int(simulatedSeconds / max(seconds, 0.001))
    print("\(Int(simulatedSeconds)) s simulated in \(Int(seconds)) s of CPU time: \(rate) hours in an hour")
}
if failed > 0 { exit(1) }

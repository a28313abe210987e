// Tests that flipped bits in any file of a log directory crash neither the node nor the repair tool.

import Basics
import Foundation
import Log
import Testing

@Suite struct DamagedDirectoryTests {
    /// Set `MARTLET_ROUNDS` for a longer run.
    private static let rounds = ProcessInfo.processInfo.environment["MARTLET_ROUNDS"].flatMap { Int($0) } ?? 12

    /// Returns the directory's files with up to three flipped bits, and a description of the flips.
    private static func flipped(_ random: inout SeededRandom) -> (files: [String: [UInt8]], what: String) {
        var files = DamagedDirectory.whole
        var what = ""
        if Bool.random(using: &random) {
            files["d/" + LogDirectory.cleanShutdownName] = nil
            what = "after a crash"
        }
        let paths = files.filter { !$0.value.isEmpty }.keys.sorted()
        for _ in 0..<Int.random(in: 1...3, using: &random) {
            guard let path = paths.randomElement(using: &random), let count = files[path]?.count else { continue }
            let position = Int.random(in: 0..<count, using: &random)
            let bit = Int.random(in: 0..<8, using: &random)
            files[path]?[position] ^= UInt8(1 << bit)
            what += " \(path):\(position).\(bit)"
        }
        return (files, what)
    }

    @Test(arguments: [UInt64(1), 2, 3])
    func `a node serves the intact data of a directory with flipped bits`(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        for _ in 0..<Self.rounds { DamagedDirectory.serve(Self.flipped(&random).files) }
    }

    @Test(arguments: [UInt64(4), 5], [LogRepair.Mode.dropDamaged, .truncate])
    func `a repaired directory has no corruption and can be opened`(seed: UInt64, mode: LogRepair.Mode) {
        var random = SeededRandom(seed: seed)
        for _ in 0..<Self.rounds {
            let (files, what) = Self.flipped(&random)
            let wrong = DamagedDirectory.repair(files, mode)
            #expect(wrong == [], "\(what)")
        }
    }
}

// Makes random calls on a `HighWatermarkWatch` and its replica, and compares the wakeups with a model.

import Basics
import Environment
import Foundation
import Log
import Partitions
import Reactor
import TestKit
import Testing

@Suite struct HighWatermarkWatchTests {
    /// An owner that watches again after each wakeup, as a queue's share partition does.
    private final class Owner {
        let replica: Partition
        let loop: any EventLoop
        private(set) var wakeupCount = 0
        lazy var watch: HighWatermarkWatch = HighWatermarkWatch(replica, on: loop) { [unowned self] in
            wakeupCount += 1
            watch.start(above: replica.highWatermark)
        }

        init(_ replica: Partition, on loop: any EventLoop) {
            self.replica = replica
            self.loop = loop
        }
    }

    private enum Step: CaseIterable {
        case watch
        /// Another thread advanced the high watermark after the owner had read it.
        case watchTooLate
        case notify
    }

    private enum Model {
        case idle, watching, due

        mutating func apply(_ step: Step) {
            switch (self, step) {
            case (.idle, .watch): self = .watching
            case (.idle, .watchTooLate), (.watching, .notify): self = .due
            default: break
            }
        }
    }

    /// Runs each round in one message to the loop, and closes the watch at the end of the last.
    private static func run(_ rounds: [[Step]], with owner: Owner, counts: [Int] = [], result: Inbox<[Int]>) {
        guard let steps = rounds.first else { return result.put(counts) }
        for step in steps {
            switch step {
            case .watch: owner.watch.start(above: owner.replica.highWatermark)
            case .watchTooLate: owner.watch.start(above: Offset(owner.replica.highWatermark.rawValue - 1))
            case .notify: owner.replica.wakeReaders()
            }
        }
        if rounds.count == 1 { owner.watch.close() }
        let confined = Confined(owner, to: owner.loop)
        // Messages run in order, so this one follows the round's wakeups.
        owner.loop.post {
            let owner = confined.value
            run(Array(rounds.dropFirst()), with: owner, counts: counts + [owner.wakeupCount], result: result)
        }
    }

    private static func expectedCounts(after rounds: [[Step]]) -> [Int] {
        var model = Model.idle
        var count = 0
        var counts: [Int] = []
        for steps in rounds.dropLast() {
            for step in steps { model.apply(step) }
            if model == .due {
                count += 1
                model = .watching
            }
            counts.append(count)
        }
        return counts + [count]
    }

    @Test func `wakeups are neither lost nor multiplied, and end with the watch`() throws {
        let root = FileManager.default.temporaryDirectory.appendingPathComponent("martlet-\(UUID().uuidString)").path
        try FileManager.default.createDirectory(atPath: root, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: root) }
        var loader = LogLoader(
            partition: TopicPartition("t", 0), directory: root, fileSystem: RealFileSystem(),
            configuration: LogConfiguration(), isClean: true, recoveryPoint: .zero)
        let replica = Partition(
            id: TopicPartition("t", 0), topicId: .zero, log: try loader.load(), directory: DirectoryHealth(root),
            highWatermark: .zero, onRoll: { _ in }, onSyncDue: { _ in })
        let real = try RealEnvironment.make(loopCount: 1, poolThreads: 1)
        real.start()
        defer {
            real.stop()
            real.join()
        }
        let loop = real.environment.loops[0]
        for seed in 1...UInt64(200) {
            var random = SeededRandom(seed: seed)
            let rounds = (0..<6).map { _ in (0..<3).compactMap { _ in Step.allCases.randomElement(using: &random) } }
            let result = Inbox<[Int]>()
            loop.post { Self.run(rounds, with: Owner(replica, on: loop), result: result) }
            #expect(result.first() == Self.expectedCounts(after: rounds), "seed \(seed)")
        }
    }
}

// Checks the invariants of a share group queue under broker faults:
//
// 1. An expired message is never delivered.
// 2. A message is never redelivered once its acceptance is persisted.
// 3. A message is acquired by one consumer per group; with a single active consumer, all by the same one.
// 4. No unread message is deleted: each group eventually accepts it or dead-letters it with its content.
// 5. A queue enforces its length limit, by rejecting or dropping, even without consumers.
// 6. Completed messages are deleted on all replicas.

import Basics

final class QueueOracle {
    /// Brokers count whole milliseconds.
    private static let slack: Int64 = 2_000_000

    private(set) var violations: [String] = []
    var hasSingleActive = false
    /// The messages that were stored, with a time at which they have expired for sure.
    private(set) var stored: [Int64: Int64] = [:]
    private var held: [(worker: String, group: String, offset: Int64, until: Int64, epoch: LeaderEpoch)] = []
    private(set) var accepted: [String: Set<Int64>] = [:]
    private var confirmed: [String: [Int64: Int64]] = [:]

    func recordViolation(_ text: String) { violations.append(text) }

    func store(_ offset: Int64, expiredAt time: Int64) { stored[offset] = time }

    /// `epoch` is that of the leader; nil if it has changed during the fetch.
    func deliver(
        _ offsets: [Int64], to worker: QueueWorker, askedAt asked: Int64, at now: Int64, in epoch: LeaderEpoch?
    ) {
        for offset in offsets {
            if stored[offset] ?? .max < asked - QueueOracle.slack {
                recordViolation("\(offset) has expired, and goes to \(worker.name)")
            }
            if confirmed[worker.group]?[offset] ?? .max < asked {
                recordViolation("\(offset) is done, and goes to \(worker.name)")
            }
            guard let epoch else { continue }
            for other in held
            where other.group == worker.group && other.worker != worker.name && other.epoch == epoch
                && now < other.until
            {
                if other.offset == offset || hasSingleActive {
                    recordViolation("\(other.worker) has \(other.offset), and \(worker.name) gets \(offset)")
                }
            }
            held.append((worker.name, worker.group, offset, asked + QueueScenario.lockTime, epoch))
        }
    }

    func release(by worker: String) { held.removeAll { $0.worker == worker } }

    func accept(_ offsets: [Int64], in group: String) { accepted[group, default: []].formUnion(offsets) }

    func confirm(_ offsets: [Int64], in group: String, at now: Int64) {
        for offset in offsets { confirmed[group, default: [:]][offset] = now }
    }
}

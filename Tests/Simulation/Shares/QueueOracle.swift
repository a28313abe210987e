// What must be true of a queue, whatever happens to its brokers:
//
// 1. Expired is never delivered.
// 2. Done never comes again once it is stored.
// 3. A message is held by one worker of a group; with a single active one, all are.
// 4. Nothing unread is deleted: in the end each group has accepted each message, or has its dead letter with its content.
// 5. A queue that rejects takes no more than its limit, and one that does not keeps no more, also without workers.
// 6. What is done is deleted on all replicas.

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

    func violate(_ text: String) { violations.append(text) }

    func store(_ offset: Int64, expiredAt time: Int64) { stored[offset] = time }

    /// `epoch` is that of the leader; nil if it has changed during the fetch.
    func deliver(_ offsets: [Int64], to worker: QueueWorker, askedAt asked: Int64, at now: Int64, in epoch: LeaderEpoch?) {
        for offset in offsets {
            if stored[offset] ?? .max < asked - QueueOracle.slack { violate("\(offset) has expired, and goes to \(worker.name)") }
            if confirmed[worker.group]?[offset] ?? .max < asked { violate("\(offset) is done, and goes to \(worker.name)") }
            guard let epoch else { continue }
            for other in held
            where other.group == worker.group && other.worker != worker.name && other.epoch == epoch && now < other.until {
                if other.offset == offset || hasSingleActive {
                    violate("\(other.worker) has \(other.offset), and \(worker.name) gets \(offset)")
                }
            }
            held.append((worker.name, worker.group, offset, asked + QueueWorld.lockTime, epoch))
        }
    }

    func release(by worker: String) { held.removeAll { $0.worker == worker } }

    func accept(_ offsets: [Int64], in group: String) { accepted[group, default: []].formUnion(offsets) }

    func confirm(_ offsets: [Int64], in group: String, at now: Int64) {
        for offset in offsets { confirmed[group, default: [:]][offset] = now }
    }
}

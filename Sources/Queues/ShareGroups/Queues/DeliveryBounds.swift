// Tracks which of a queue's messages may have been delivered to AMQP consumers. Within a priority level, first
// deliveries happen in offset order, so one offset per level is enough.
//
// The bounds are exclusive, and are stored in the `ShareCheckpoint`. After a failover, the new leader flags the
// remaining messages below them as redelivered.

package struct DeliveryBounds: Equatable, Sendable {
    private static let levels = 0...255

    /// The bound that applies to all levels.
    package var commonEnd: Int64
    /// Indexed by priority level.
    private var levelEnds: [Int64] = []
    /// Identifies the queue leader that has raised the bounds ahead of its deliveries; 0 if none has.
    package var reservationId: Int64 = 0

    package init(end: Int64) { commonEnd = end }

    /// No message of `level` at or above the returned offset has been delivered.
    package func end(of level: Int) -> Int64 { level < levelEnds.count ? max(commonEnd, levelEnds[level]) : commonEnd }

    package var highestEnd: Int64 { max(commonEnd, levelEnds.max() ?? 0) }

    /// The levels whose bound is above `commonEnd`.
    package var levelsAboveCommonEnd: [Int] { levelEnds.indices.filter { levelEnds[$0] > commonEnd } }

    package mutating func raise(level: Int, to end: Int64) {
        guard DeliveryBounds.levels.contains(level) else { return }
        while levelEnds.count <= level { levelEnds.append(0) }
        levelEnds[level] = max(levelEnds[level], end)
    }

    /// Reverts the delivery of the message at `offset`, if it was the last one delivered at its level.
    package mutating func withdraw(_ offset: Int64, level: Int) {
        if level < levelEnds.count, levelEnds[level] == offset + 1 { levelEnds[level] = offset }
    }

    package mutating func truncate(to end: Int64) {
        commonEnd = min(commonEnd, end)
        levelEnds = levelEnds.map { min($0, end) }
    }
}

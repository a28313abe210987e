// In-memory history for the console's charts: one point per minute for twelve hours. Uses 40 KiB, plus up to 140 KiB
// for group lag.

package import Basics
import Synchronization

/// A snapshot of node activity. Counters are cumulative since startup.
package struct ActivityPoint: Sendable {
    package var time: Timestamp
    package var receivedBytes: Double
    package var sentBytes: Double
    package var records: Double
    /// The total lag of the groups that this node coordinates.
    package var lag: Double
    package var diskBytes: Double
    /// The disk capacity. Nil with several log directories, because they may share a disk.
    package var diskSize: Double?

    package init(
        time: Timestamp, receivedBytes: Double, sentBytes: Double, records: Double, lag: Double, diskBytes: Double,
        diskSize: Double?
    ) {
        self.time = time
        self.receivedBytes = receivedBytes
        self.sentBytes = sentBytes
        self.records = records
        self.lag = lag
        self.diskBytes = diskBytes
        self.diskSize = diskSize
    }
}

/// Thread-safe.
package final class ActivityHistory: Sendable {
    package static let interval: Duration = .seconds(60)
    private static let maxCount = 720

    /// The maximum number of groups with lag history.
    private static let maxGroups = 50

    fileprivate struct State: Sendable {
        var points: [ActivityPoint] = []
        /// One value per point for each group. Negative means no data.
        var lags: [String: [Float]] = [:]
    }

    private let state = Mutex(State())

    package init() {}

    /// Adds a point and the groups' lags, unless a point was added within about the last minute.
    package func add(_ point: ActivityPoint, lags: [String: Double]) {
        state.withLock { state in
            let interval = ActivityHistory.interval.wholeMilliseconds * 9 / 10
            // Accept the first two points immediately so that a line can be drawn.
            if state.points.count > 1, let last = state.points.last,
                point.time.milliseconds - last.time.milliseconds < interval
            {
                return
            }
            if state.points.count == ActivityHistory.maxCount { state.dropOldest(ActivityHistory.maxCount / 12) }
            state.points.append(point)
            state.add(lags, maxGroups: ActivityHistory.maxGroups)
        }
    }

    var all: [ActivityPoint] { state.withLock(\.points) }

    /// The recorded lag history of a group.
    func lag(of group: String) -> [ChartPoint] {
        state.withLock { state in
            zip(state.points, state.lags[group] ?? []).filter { $0.1 >= 0 }.map {
                ChartPoint(time: $0.0.time, value: Double($0.1))
            }
        }
    }

    /// The values of a gauge.
    static func values(_ points: [ActivityPoint], of value: KeyPath<ActivityPoint, Double>) -> [ChartPoint] {
        points.map { ChartPoint(time: $0.time, value: $0[keyPath: value]) }
    }

    /// The per-second rates of a counter between consecutive points.
    static func rates(_ points: [ActivityPoint], of value: KeyPath<ActivityPoint, Double>) -> [ChartPoint] {
        zip(points, points.dropFirst()).compactMap { before, after in
            let seconds = Double(after.time.milliseconds - before.time.milliseconds) / 1000
            guard seconds > 0 else { return nil }
            return ChartPoint(time: after.time, value: max(0, after[keyPath: value] - before[keyPath: value]) / seconds)
        }
    }
}

extension ActivityHistory.State {
    fileprivate mutating func dropOldest(_ count: Int) {
        points.removeFirst(count)
        for group in lags.keys { lags[group]?.removeFirst(count) }
    }

    /// Appends the lags for the newest point. Groups that are no longer reported and have no recorded lag are evicted.
    fileprivate mutating func add(_ values: [String: Double], maxGroups: Int) {
        for (group, history) in lags where values[group] == nil && !history.contains(where: { $0 > 0 }) {
            lags[group] = nil
        }
        for group in lags.keys { lags[group]?.append(Float(values[group] ?? -1)) }
        for (group, lag) in values.sorted(by: { $0.value > $1.value }) where lags[group] == nil {
            guard lags.count < maxGroups else { break }
            lags[group] = [Float](repeating: -1, count: points.count - 1) + [Float(lag)]
        }
    }
}

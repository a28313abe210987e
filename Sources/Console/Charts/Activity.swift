// What a node has done in the last hours, for charts: one point a minute for twelve hours, in memory alone. They take 40 KiB, and
// the lags of groups another 140 KiB at most.

package import Basics
import Synchronization

/// The state of a node at one moment. Counters rise from the start of the node on.
package struct ActivityPoint: Sendable {
    package var time: Timestamp
    package var receivedBytes: Double
    package var sentBytes: Double
    package var records: Double
    /// Records that groups have not committed, of all groups with their coordinator on the node.
    package var lag: Double
    package var diskBytes: Double
    /// The size of the disk; nil if the logs are in several directories, which may share one.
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

/// The points of the last hours. Any thread may call.
package final class Activity: Sendable {
    package static let interval: Duration = .seconds(60)
    private static let countMax = 720

    /// Groups whose lags are kept.
    private static let groupsMax = 50

    fileprivate struct State: Sendable {
        var points: [ActivityPoint] = []
        /// Of each group as many values as there are points; a negative one stands for none.
        var lags: [String: [Float]] = [:]
    }

    private let state = Mutex(State())

    package init() {}

    /// Adds a point with the lags of groups, unless there is one of the same minute.
    package func add(_ point: ActivityPoint, lags: [String: Double]) {
        state.withLock { state in
            let interval = Activity.interval.wholeMilliseconds * 9 / 10
            // The first two follow each other at once, so that there is a line from the beginning.
            if state.points.count > 1, let last = state.points.last, point.time.milliseconds - last.time.milliseconds < interval {
                return
            }
            if state.points.count == Activity.countMax { state.dropOldest(Activity.countMax / 12) }
            state.points.append(point)
            state.add(lags, groupsMax: Activity.groupsMax)
        }
    }

    var all: [ActivityPoint] { state.withLock(\.points) }

    /// The lag of a group, as far as it is known.
    func lag(of group: String) -> [ChartPoint] {
        state.withLock { state in
            zip(state.points, state.lags[group] ?? []).filter { $0.1 >= 0 }.map { ChartPoint(time: $0.0.time, value: Double($0.1)) }
        }
    }

    /// The values of a gauge.
    static func values(_ points: [ActivityPoint], of value: KeyPath<ActivityPoint, Double>) -> [ChartPoint] {
        points.map { ChartPoint(time: $0.time, value: $0[keyPath: value]) }
    }

    /// The rates of a counter, from each point to the next.
    static func rates(_ points: [ActivityPoint], of value: KeyPath<ActivityPoint, Double>) -> [ChartPoint] {
        zip(points, points.dropFirst()).compactMap { before, after in
            let seconds = Double(after.time.milliseconds - before.time.milliseconds) / 1000
            guard seconds > 0 else { return nil }
            return ChartPoint(time: after.time, value: max(0, after[keyPath: value] - before[keyPath: value]) / seconds)
        }
    }
}

extension Activity.State {
    fileprivate mutating func dropOldest(_ count: Int) {
        points.removeFirst(count)
        for group in lags.keys { lags[group]?.removeFirst(count) }
    }

    /// Adds the values that belong to the newest point. Groups that were never behind make room for others.
    fileprivate mutating func add(_ values: [String: Double], groupsMax: Int) {
        for (group, known) in lags where values[group] == nil && !known.contains(where: { $0 > 0 }) { lags[group] = nil }
        for group in lags.keys { lags[group]?.append(Float(values[group] ?? -1)) }
        for (group, lag) in values.sorted(by: { $0.value > $1.value }) where lags[group] == nil {
            guard lags.count < groupsMax else { break }
            lags[group] = [Float](repeating: -1, count: points.count - 1) + [Float(lag)]
        }
    }
}

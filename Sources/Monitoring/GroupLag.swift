// The lag of the groups whose coordinators are on this node: in records, and as the age of the first record that a group has not
// committed. The ends of partitions without a replica on this node come from their leaders (`RemoteLogEnds`).

import Basics
import ClusterImage
import Groups
import Log
import Replicas
import Replication
import Synchronization

/// The lag of a group in a partition.
struct GroupLag: Sendable {
    var group: String
    var partition: TopicPartition
    /// Nil where the group has committed nothing.
    var committed: Offset?
    var records: Int
    /// Nil if the time of the first record is not known yet.
    var age: Duration?
    /// The time for which a group has committed nothing, though there were records. It counts for groups with members, and for an
    /// hour after the last one has left.
    var standstill: Duration = .zero
}

/// A partition that a group reads.
struct GroupPlace: Sendable {
    var group: String
    var partition: TopicPartition
    var committed: Offset?
    /// When the group first committed this offset, or began to read a topic of which it has committed nothing. Nil if it is not known, and
    /// where the group has committed something in another partition: then it may have left the records of this one out on purpose.
    var progressTime: Timestamp?
    /// When the group had members last that read the topic; nil if that is long ago, or it is paused.
    var readersUntil: Timestamp?
}

/// Finds out how old unread records are. What it has found it keeps until the next sample, since the offsets of a group that stands
/// still do not change. Used on the pool.
package final class GroupLagCache: Sendable {
    /// Groups have names from clients, so the number of lags in one sample has a limit.
    static let placesMax = 10_000
    /// Reads of logs for one sample. The others follow with the next.
    private static let readsMax = 1000
    /// Ends that are remembered of one remote partition.
    fileprivate static let endsMax = 100

    fileprivate struct State {
        /// Timestamps of records, by partition and offset.
        var times: [TopicPartition: [Offset: Timestamp]] = [:]
        /// When each end of a remote partition was seen first.
        var ends: [TopicPartition: [(end: Offset, seenAt: Instant)]] = [:]
    }

    private let state = Mutex(State())

    package init() {}

    /// Returns the partitions that groups read, in the order of groups and partitions.
    static func places(_ groups: [GroupSample], _ image: ClusterImage) -> [GroupPlace] {
        var found: [GroupPlace] = []
        for sample in groups {
            for group in sample.groups {
                let (committed, whole) = (sample.offsets[group], sample.topics(of: group))
                for topic in whole.union(committed.keys).sorted() {
                    let offsets = committed[topic] ?? [:]
                    let all = whole.contains(topic) ? image.topic(named: topic)?.partitions.keys : nil
                    let (until, since) = (sample.readersUntil(group, topic), offsets.isEmpty ? sample.readingSince(group) : nil)
                    for index in (all.map { Set($0).union(offsets.keys) } ?? Set(offsets.keys)).sorted() {
                        guard found.count < placesMax else { return found }
                        found.append(
                            GroupPlace(
                                group: group, partition: TopicPartition(topic, index),
                                committed: offsets[index].map { Offset($0.offset) },
                                progressTime: offsets[index]?.progressTime ?? since, readersUntil: until))
                    }
                }
            }
        }
        return found
    }

    func lags(
        of places: [GroupPlace], _ view: ClusterView, remote: [TopicPartition: RemoteLogEnds.Bounds], now: Instant,
        wallClock: Timestamp
    ) -> [GroupLag] {
        // The logs are read without the lock: another sample may be made meanwhile.
        let known = state.withLock { state in
            state.observe(remote, among: Set(places.map(\.partition)), at: now)
            return state
        }
        var times: [TopicPartition: [Offset: Timestamp]] = [:]
        var reads = 0
        let hasTransactions = view.topic("__transaction_state") != nil
        let lags = places.compactMap { place -> GroupLag? in
            let replica = view.topic(place.partition.topic)?.replicas[place.partition.partition]
            let remote = remote[place.partition]
            guard let end = replica?.highWatermark ?? remote?.end else { return nil }
            let position = ReadingPosition(
                committed: place.committed, start: replica?.log.startOffset ?? remote?.start ?? .zero, end: end)
            let next = position.next
            var lag = GroupLag(
                group: place.group, partition: place.partition, committed: place.committed, records: Int(position.lag), age: .zero)
            guard lag.records > 0 else { return lag }
            guard let replica else {
                // Nobody here knows whether the last one is a record, or the marker of a transaction.
                if lag.records == 1, hasTransactions { return lag }
                lag.age = known.firstSight(of: next, place.partition).map { now - $0 }
                lag.addStandstill(place, wallClock)
                return lag
            }
            var time = times[place.partition]?[next] ?? known.times[place.partition]?[next]
            if time == nil, reads < GroupLagCache.readsMax {
                reads += 1
                do throws(StorageError) {
                    guard let found = try replica.log.timestamp(ofRecordAt: next) else {
                        // Only markers of transactions follow.
                        lag.records = 0
                        return lag
                    }
                    time = found
                } catch {}
            }
            if let time { times[place.partition, default: [:]][next] = time }
            lag.age = time.flatMap {
                $0.milliseconds < 0 ? nil : .milliseconds(max(0, wallClock.milliseconds - $0.milliseconds))
            }
            lag.addStandstill(place, wallClock)
            return lag
        }
        state.withLock { $0.times = times }
        return lags
    }
}

extension GroupLag {
    /// A group does not stand still before there is something to read.
    fileprivate mutating func addStandstill(_ place: GroupPlace, _ wallClock: Timestamp) {
        guard let age, let progress = place.progressTime, let until = place.readersUntil,
            until.milliseconds > wallClock.milliseconds - 3_600_000
        else { return }
        standstill = min(age, .milliseconds(max(0, wallClock.milliseconds - progress.milliseconds)))
    }
}

extension GroupLagCache.State {
    /// `remote` lacks partitions whose leaders have not responded in time. What is known of them stays.
    fileprivate mutating func observe(
        _ remote: [TopicPartition: RemoteLogEnds.Bounds], among partitions: Set<TopicPartition>, at now: Instant
    ) {
        ends = ends.filter { partitions.contains($0.key) }
        for (partition, bounds) in remote where bounds.end > ends[partition]?.last?.end ?? .none {
            ends[partition, default: []].append((bounds.end, now))
            // Every second one goes, so that the oldest stays.
            if let all = ends[partition], all.count > GroupLagCache.endsMax {
                ends[partition] = all.enumerated().filter { $0.offset.isMultiple(of: 2) }.map(\.element)
            }
        }
    }

    /// When the record at `offset` was known to be in a remote partition.
    fileprivate func firstSight(of offset: Offset, _ partition: TopicPartition) -> Instant? {
        ends[partition]?.first { $0.end > offset }?.seenAt
    }
}

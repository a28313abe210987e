// Reading records from Swift programs, as an asynchronous sequence.
//
// The event loop fetches ahead of the task that reads, up to the memory limit of the consumer. A slow task stops only
// the fetching. The task decompresses the batches. `Subscription` connects the loop and the task.

import Basics
import Bytes
import ClientCore
import Reactor
import Records

/// A record that was read.
public struct IncomingRecord: Sendable {
    public let topic: String
    public let partition: Int
    public let offset: Int64
    /// Milliseconds since 1970.
    public let timestamp: Int64
    public let key: [UInt8]?
    /// Nil for a tombstone.
    public let value: [UInt8]?
    public let headers: [(name: String, value: [UInt8]?)]
    /// Records how far the reading task has processed the partition, for the commits of a group member.
    let progress: ReadingProgress?

    /// The value as text, with ill-formed parts replaced. Nil for a tombstone.
    public var text: String? { value.map { String(decoding: $0, as: UTF8.self) } }
}

extension IncomingRecord {
    init(_ record: Record, of partition: TopicPartition, progress: ReadingProgress?) {
        self.init(
            topic: partition.topic, partition: Int(partition.partition), offset: record.offset.rawValue,
            timestamp: record.timestamp.milliseconds, key: record.key?.array, value: record.value?.array,
            headers: record.headers.map { ($0.key, $0.value?.array) }, progress: progress)
    }
}

/// The position where reading begins in each partition.
public enum StartingPoint: Sendable {
    case beginning
    case end
    case offset(Int64)
    /// The first record with this timestamp or a later one, in milliseconds since 1970.
    case time(Int64)

    var offsetSpec: OffsetSpec? {
        switch self {
        case .beginning: .start
        case .end: .end
        case .offset: nil
        case .time(let milliseconds): .time(Timestamp(milliseconds: milliseconds))
        }
    }
}

extension Cluster {
    /// Reads a topic: all partitions, or those in `partitions`, in order within each partition.
    ///
    /// - Parameter stopsAtEnd: ends after the records that exist now, instead of waiting for more.
    /// - Parameter committedOnly: leaves out records of aborted and of open transactions.
    public func records(
        of topic: String, partitions: [Int]? = nil, from start: StartingPoint = .beginning, stopsAtEnd: Bool = false,
        committedOnly: Bool = false
    ) async throws(ClusterError) -> ClusterRecords {
        let info: TopicInfo = try await request { $0.topic(topic, completion: $1) }
        let chosen = (partitions.map { $0.map { Int32(clamping: $0) } } ?? info.partitions.map(\.partition)).map {
            TopicPartition(topic, $0)
        }
        let specs = chosen.with([.end, start.offsetSpec ?? .start])
        let found: [FoundOffset] = try await request {
            $0.listOffsets(specs, readsCommitted: committedOnly, completion: $1)
        }
        if let error = found.lazy.compactMap(\.error).first { throw ClusterError(error) }
        var assignment: [Assignment] = []
        for (index, partition) in chosen.enumerated() where found.count == 2 * chosen.count {
            let end = found[index * 2].offset
            var from = found[index * 2 + 1].offset
            if case .offset(let offset) = start { from = Offset(offset) }
            if from == .none { from = end }
            if stopsAtEnd, from >= end { continue }
            assignment.append(Assignment(partition: partition, from: from, stop: stopsAtEnd ? end : nil))
        }
        var settings = ConsumerSettings()
        settings.readsCommitted = committedOnly
        return ClusterRecords(await Subscription.begin(self, settings: settings, assignment: assignment))
    }
}

/// The records of a subscription. One task at a time may read them. A new loop continues after the last record of the
/// previous loop.
public struct ClusterRecords: AsyncSequence, Sendable {
    public typealias Element = IncomingRecord
    public typealias Failure = ClusterError

    private let subscription: Subscription

    init(_ subscription: Subscription) { self.subscription = subscription }

    public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(subscription) }

    public struct AsyncIterator: AsyncIteratorProtocol {
        private let subscription: Subscription
        private let reading: RecordLoopCursor
        private var stop: Offset?

        init(_ subscription: Subscription) {
            self.subscription = subscription
            reading = RecordLoopCursor(
                release: { records, _ in subscription.release(records) },
                putBack: { records in subscription.inbox.put(records, before: { _ in true }) })
        }

        /// Returns the next record, or nil after the last one and when the task was cancelled. Throws when a partition
        /// cannot be read any more.
        public mutating func next() async throws(ClusterError) -> IncomingRecord? {
            while !Task.isCancelled {
                if let record = try reading.next(below: stop) {
                    reading.finish()
                    return record
                }
                guard let fetched = try await subscription.inbox.next() else { return nil }
                stop = subscription.stop(of: fetched.partition)
                reading.begin(fetched)
            }
            return nil
        }
    }
}

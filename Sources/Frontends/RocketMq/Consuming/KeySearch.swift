// Finds messages by key or ID. There is no index: the client asks every node, and each scans the partitions that it leads,
// from the newest records backward, until it has enough results or its time is up.
//
// Owner: the connection's event loop.

import Acl
import Basics
import Bytes
import ClusterImage
import DataPath
import Environment
import Log
import MetadataService
import Partitions
import Records
import Remoting
import ReplicaManagement

final class KeySearch {
    /// The offsets of a partition that remain: `next..<end` first, and then those below `start`.
    private struct Cursor {
        let replica: Partition
        var start: Offset
        var next: Offset
        var end: Offset
    }

    private static let maxResults = 64
    private static let maxResultBytes = 8 << 20
    private static let maxTime = Duration.seconds(3)
    private static let maxSearchesPerLoop = 16
    /// The number of offsets by which a cursor moves backward.
    private static let windowLength: Int64 = 4000

    private let call: RemotingCall
    private let topic: WireTopic
    private let key: ByteSlice
    private let times: Range<Int64>
    private let maxCount: Int
    private var cursors: Deque<Cursor> = []
    private var results: [DeliveredMessage] = []
    /// Whether some records are only in tiered storage, or on a leader that the client cannot ask.
    private var omitsRecords = false

    static func start(_ call: RemotingCall) throws(Refusal) {
        let search = try KeySearch(call)
        try call.requireFetchQuota()
        guard call.frontend.runningQueryCount < maxSearchesPerLoop else {
            throw Refusal(.unavailable, reason: "the broker is running too many queries by key")
        }
        call.frontend.runningQueryCount += 1
        search.readNext()
    }

    private init(_ call: RemotingCall) throws(Refusal) {
        self.call = call
        topic = try WireTopic(try call.fields.text("topic"))
        key = ByteSlice(try call.fields.text("key").utf8)
        let begin: Int64 = try call.fields.integer("beginTimestamp", default: 0)
        let end: Int64 = try call.fields.integer("endTimestamp", default: .max)
        times = begin..<max(begin, min(end, .max - 1) + 1)
        maxCount = max(1, min(try call.fields.integer("maxNum", default: 32), KeySearch.maxResults))
        try call.require(.read, on: topic)
        guard let found = try topic.find(in: call.view) else { throw topic.missing }
        for (_, replica) in found.replicas.sorted(by: { $0.key < $1.key }) where replica.leaderEpoch != nil {
            let end = replica.lastStableOffset
            cursors.append(Cursor(replica: replica, start: end, next: end, end: end))
            if replica.log.localStartOffset > replica.log.startOffset { omitsRecords = true }
        }
        let askedBrokers = Set(call.frontend.routes.brokers.map(\.id))
        if !found.image.partitions.values.allSatisfy({ askedBrokers.contains($0.leader) }) { omitsRecords = true }
    }

    private var isComplete: Bool {
        results.count >= maxCount || results.reduce(0) { $0 + $1.byteCount } >= KeySearch.maxResultBytes / 2
    }

    private var isLate: Bool { call.session.loop.now - call.arrivedAt >= KeySearch.maxTime }

    private func readNext() {
        guard !isComplete, !isLate, var cursor = cursors.popFirst() else { return finish(after: nil) }
        // Downloading from tiered storage would take too long.
        let first = max(cursor.replica.log.localStartOffset, cursor.replica.log.startOffset)
        if cursor.next >= cursor.end {
            cursor.end = cursor.start
            cursor.start = cursor.end + -KeySearch.windowLength
            cursor.next = cursor.start
        }
        cursor.next = max(cursor.next, first)
        guard cursor.next < cursor.end else { return continueLater() }
        call.frontend.reader.read(cursor.replica, from: cursor.next) { [self] result in
            switch result {
            case .failure(let error): return finish(after: error.refusal)
            case .success(let chunk):
                add(chunk.records.filter { (cursor.next..<cursor.end).contains($0.offset) }, of: cursor.replica)
                cursor.next = Offset(chunk.range.upperBound)
                cursors.append(cursor)
            }
            continueLater()
        }
    }

    /// Lets the loop serve other connections between chunks.
    private func continueLater() { call.frontend.after(.microseconds(100), action: readNext) }

    private func add(_ records: [Record], of replica: Partition) {
        let partition = TopicIdPartition(replica.topicId, partition: replica.id.partition)
        let source = MessageSource(topic: topic, partition: partition, storeHost: call.session.storeHost)
        for record in records.reversed() where !isComplete && times.contains(record.timestamp.milliseconds) {
            let properties = source.properties(of: record)
            let hasKey = properties[Property.keys].map { $0.array.split(separator: 0x20).contains(key.array[...]) }
            guard hasKey == true || properties[Property.uniqueKey] == key else { continue }
            let message = source.message(record.copied(), properties: properties)
            if message.byteCount <= KeySearch.maxResultBytes { results.append(message) }
        }
    }

    private func finish(after failure: Refusal?) {
        call.frontend.runningQueryCount -= 1
        guard !results.isEmpty else {
            if let failure { return call.refuse(failure) }
            let scope = cursors.isEmpty && !omitsRecords ? "" : " in the part that was searched; use martlet topic grep"
            return call.respond(.notFound, remark: "found no message with this key" + scope)
        }
        let body = DeliveredMessage.encode(results)
        call.chargeDelivered(body.count)
        call.respond(
            fields: [
                "indexLastUpdateTimestamp": "\(call.frontend.node.wallClock.milliseconds)",
                "indexLastUpdatePhyoffset": "0",
            ], body: body)
    }
}

// Searches the end of a queue's log for a JMS message that its client may be sending a second time, because the response
// was lost with its connection. The log is the only place that survives the failure of the first broker.
//
// The search goes backward, and ends at the producer's previous message or at a limit. A miss only stores a duplicate.

import Basics
import Bytes
import Log
import Records

struct RecentMessageSearch: Sendable {
    private static let maxBytes = 8 << 20
    private static let maxBatches = 10_000

    let log: PartitionLog
    let end: Offset
    /// The producer's ID, a colon, and a sequence number.
    let messageId: ByteSlice

    /// Returns the message's offset. Blocks on disk I/O.
    @Sendable func run() -> Offset? { try? search() }

    private func search() throws -> Offset? {
        guard let (producer, sequence) = RecentMessageSearch.parse(messageId) else { return nil }
        var next = end
        var byteCount = 0
        for _ in 0..<RecentMessageSearch.maxBatches {
            guard next > log.localStartOffset, byteCount < RecentMessageSearch.maxBytes,
                let batch = try log.batches(from: next + -1, limit: next, maxRecords: 1, maxBytes: 1, access: .mayBlock)
                    .first
            else { return nil }
            next = batch.header.baseOffset
            // Clients do not repeat the sends of a commit.
            guard !batch.header.isTransactional, !batch.header.isControl else { continue }
            var reader = try RecordReader(batch.read(), maxDecompressedBytes: RecentMessageSearch.maxBytes)
            var hasEarlierMessage = false
            while let record = try reader.next() {
                guard let found = record.amqpMessageId.flatMap(RecentMessageSearch.parse), found.producer == producer
                else { continue }
                if found.sequence == sequence { return record.offset }
                hasEarlierMessage = hasEarlierMessage || found.sequence < sequence
            }
            guard !hasEarlierMessage else { return nil }
            byteCount += max(batch.header.byteCount, reader.decompressedBytes)
        }
        return nil
    }

    private static func parse(_ id: ByteSlice) -> (producer: ByteSlice, sequence: Int64)? {
        guard let colon = (0..<id.count).last(where: { id[$0] == UInt8(ascii: ":") }) else { return nil }
        return Int64(id.dropFirst(colon + 1).string).map { (id.prefix(colon), $0) }
    }
}

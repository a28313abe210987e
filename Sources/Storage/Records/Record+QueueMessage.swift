// The properties of a queue's record that its AMQP, JMS and Kafka consumers must agree on, whichever protocol wrote it.

import AmqpEncoding
package import Bytes

extension Record {
    /// Holds the `message-ttl` of the policy that was in effect when the record was appended, in decimal milliseconds.
    package static let policyTtlHeader = "amqp-ttl"
    /// Marks an AMQP message that a client has published with an `x-death` header of its own.
    package static let republishedHeader = "amqp-republished"
    /// The AMQP header that explains why a JMS consumer gave up on a message.
    package static let jmsFailureHeader = "dlqDeliveryFailureCause"
    static let priorityHeader = "priority"
    /// Longer header values are ignored.
    private static let maxValueBytes = 64

    func headerText(_ name: String) -> String? {
        header(name).flatMap { $0.count <= Record.maxValueBytes ? $0.string : nil }
    }

    /// The value of the first `amqp` header, which has not been validated.
    package var amqpHeader: ByteSlice? {
        var reader = ByteReader(headerBytes)
        for _ in 0..<headerCount {
            guard let name = try? reader.readSlice(Int(reader.readVarint("name")), field: "name"),
                let count = try? reader.readVarint("value"),
                let value = try? reader.readSlice(Int(max(0, count)), field: "value")
            else { return nil }
            if name.isText(StoredEnvelope.headerName) { return value }
        }
        return nil
    }

    /// Nil if the record has no `amqp` header, or if the first one is malformed.
    var amqpProperties: Properties? {
        amqpHeader.flatMap { try? StoredEnvelope($0, validation: .skippingHeaders).properties }
    }

    /// An AMQP message's `priority` property, or else the `priority` header.
    package var publishedPriority: UInt8? {
        guard headerCount > 0 else { return nil }
        if let bytes = amqpProperties?.bytes(of: .priority) { return bytes[0] }
        return headerText(Record.priorityHeader).flatMap { UInt8($0) }
    }

    package var amqpMessageId: ByteSlice? { amqpProperties?.bytes(of: .messageId) }

    /// In milliseconds.
    package var policyTtl: Int64? { headerText(Record.policyTtlHeader).flatMap { Int64($0) }.map { max(0, $0) } }

    /// The lower of `policyTtl` and an AMQP message's `expiration` property.
    package var amqpTtl: Int64? {
        let expiration = amqpProperties?.bytes(of: .expiration).flatMap { Int64($0.string) }.map { max(0, $0) }
        return [policyTtl, expiration].compactMap(\.self).min()
    }

    fileprivate var isDeadLetter: Bool {
        if header("__dlq.errors.offset") != nil { return true }
        guard let properties = amqpProperties, header(Record.republishedHeader) == nil else { return false }
        var steps = 0
        return ["x-death", Record.jmsFailureHeader].contains {
            properties.headerView(ByteSlice($0.utf8), steps: &steps) != nil
        }
    }
}

extension RecordBatch {
    /// Bounds the work of `holdsOnlyDeadLetters`. Brokers write dead letters uncompressed, but a topic may compress them.
    private static let maxDecompressedDeadLetterBytes = 2 << 20

    /// Followers must reach the same answer as the leader, so it depends only on the records' headers.
    package var holdsOnlyDeadLetters: Bool {
        let limit = max(bytes.count, RecordBatch.maxDecompressedDeadLetterBytes)
        do throws(RecordError) {
            var reader = try RecordReader(self, maxDecompressedBytes: limit)
            while let record = try reader.next() {
                guard record.isDeadLetter else { return false }
            }
            return header.recordCount > 0
        } catch {
            return false
        }
    }

    /// Returns the batch with `ttl` in the `Record.policyTtlHeader`s that it has. Nil empties them.
    package func replacingPolicyTtls(with ttl: Int64?) throws(RecordError) -> RecordBatch {
        let value = ttl.map { ByteSlice("\($0)".utf8) } ?? .empty
        return try replacingHeaderValues { key, _ in key.isText(Record.policyTtlHeader) ? value : nil }
    }

    /// Returns the batch with a `Record.policyTtlHeader` on each record. The batch must be valid.
    package func stamped(withPolicyTtl ttl: Int64, maxDecompressedBytes: Int) throws(RecordError) -> RecordBatch {
        var isStamped: [Bool] = []
        let selection = try selectRecords { record, _ in
            isStamped.append(record.policyTtl == ttl)
            return true
        }
        guard isStamped.contains(false) else { return self }
        let stamp = RecordHeader(key: Record.policyTtlHeader, value: ByteSlice("\(ttl)".utf8))
        let bytes = try encoded(keeping: selection, deleteHorizon: nil, maxDecompressedBytes: maxDecompressedBytes) {
            isStamped[$0] ? nil : stamp
        }
        guard let created = RecordBatch(bytes) else { preconditionFailure("failed to parse a newly encoded batch") }
        return created
    }
}

// Removes the `user_id` property from `amqp` headers. AMQP and JMS consumers trust it to name the authenticated sender,
// but a Kafka producer can write any header. RabbitMQ's federation clears user IDs that it cannot validate, too.

import AmqpEncoding
import Bytes

/// Returns nil if the envelope has no `user_id` or is malformed. Delivery validates more, so it rejects every envelope
/// that is malformed here.
private func removingUserId(from envelope: ByteSlice) -> ByteSlice? {
    try? StoredEnvelope(envelope, validation: .skippingHeaders).removing(.userId)
}

extension RecordHeader {
    /// This header without its AMQP `user_id`, or nil if it has none.
    package var withoutAmqpUserId: RecordHeader? {
        guard key == StoredEnvelope.headerName, let envelope = value.flatMap(removingUserId)
        else { return nil }
        return RecordHeader(key: key, value: envelope)
    }
}

extension RecordBatch {
    /// Whether a record's `amqp` header has a `user_id`. The batch must be valid.
    package func hasAmqpUserIds() throws(RecordError) -> Bool {
        var reader = try RecordReader(self, maxDecompressedBytes: .max)
        while let record = try reader.next() {
            if record.amqpProperties?.has(.userId) == true { return true }
        }
        return false
    }

    /// Returns the batch without user IDs. All records are decompressed into memory at once.
    package func removingAmqpUserIds() throws(RecordError) -> RecordBatch {
        try replacingHeaderValues { key, value in
            key.isText(StoredEnvelope.headerName) ? removingUserId(from: value) : nil
        }
    }
}

// Re-encodes a batch with another compression codec. Used when a topic's `compression.type` differs from the
// producer's, and by coordinators to compress their own batches.
//
// The header is copied, and three fields are patched at their byte positions in Kafka's v2 batch format:
//
//     8    batch length
//     21   attributes; the low three bits (mask 7) hold the codec
//     17   CRC-32C of everything from byte 21 on, so it is computed last

import Basics
package import Bytes

extension RecordBatch {
    /// Returns the batch recompressed with `target`. All records are decompressed into memory at once, up to
    /// `maxDecompressedBytes` bytes.
    package func recompressed(
        _ target: CompressionType, level: Int?, maxDecompressedBytes: Int
    ) throws(RecordError) -> ByteSlice {
        guard let source = CompressionType(rawValue: header.compressionId) else {
            throw .unknownCompression(header.compressionId)
        }
        do throws(CompressionError) {
            let records = try target.compress(try source.decompress(payload, limit: maxDecompressedBytes), level: level)
            var writer = ByteWriter(capacity: BatchHeader.size + records.count)
            writer.write(bytes.prefix(BatchHeader.size))
            writer.write(records)
            let batch = writer.finishSlice()
            batch.patch(try BatchHeader.length(of: records), at: 8)
            batch.patch(header.attributes & ~7 | Int16(truncatingIfNeeded: target.rawValue), at: 21)
            batch.patch(batch.dropFirst(21).crc32c(), at: 17)
            return batch
        } catch {
            throw .compression(error)
        }
    }
}

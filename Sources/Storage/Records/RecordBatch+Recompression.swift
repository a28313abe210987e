// Recompresses a batch when the topic's `compression.type` differs from the producer's.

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

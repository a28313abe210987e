// Decompresses and decodes the metrics of one PushTelemetry request, with limits that guard against decompression
// bombs.

import Basics
package import KafkaProtocol
import Records

extension TelemetryTable.Push {
    /// The maximum number of data points shown per client.
    private static let maxValues = 500

    /// Returns at most `maxValues` data points. Further points are dropped without an error.
    package func metrics(maxDecompressedBytes: Int) throws -> [ClientMetric] {
        try ClientMetric.decodeAll(
            in: try compression.decompress(bytes, limit: maxDecompressedBytes), maxCount: TelemetryTable.Push.maxValues)
    }

    /// The error code if the metrics cannot be decoded; otherwise `.none`.
    package func rejection(maxDecompressedBytes: Int) -> ErrorCode {
        do {
            _ = try metrics(maxDecompressedBytes: maxDecompressedBytes)
            return .none
        } catch CompressionError.tooLarge {
            return .telemetryTooLarge
        } catch {
            return .invalidRecord
        }
    }
}

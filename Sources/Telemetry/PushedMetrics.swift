// The metrics of one push, unpacked and read within limits: a few bytes can unpack to very many.

import Records
import Basics
package import WireProtocol

extension TelemetryTable.Push {
    /// Values that are shown of a client.
    private static let valuesMax = 500

    /// Reads the metrics. `unpackedMax` is the most bytes that they may have when unpacked.
    package func metrics(unpackedMax: Int) throws -> [ClientMetric] {
        try ClientMetric.all(in: try compression.decompress(bytes, limit: unpackedMax), countMax: TelemetryTable.Push.valuesMax)
    }

    /// Why the metrics cannot be taken; none if they can.
    package func rejection(unpackedMax: Int) -> ErrorCode {
        do {
            _ = try metrics(unpackedMax: unpackedMax)
            return .none
        } catch CompressionError.tooLarge {
            return .telemetryTooLarge
        } catch {
            return .invalidRecord
        }
    }
}

// Kafka error codes. Names and messages come from `Protocol/error-codes.tsv`; peers may send codes that are not listed.

/// A Kafka error code; 0 means success.
@frozen
package struct ErrorCode: RawRepresentable, Hashable, Sendable, CustomStringConvertible {
    package var rawValue: Int16

    @inlinable package init(rawValue: Int16) { self.rawValue = rawValue }

    /// An entry in the error code table.
    struct Row: Sendable {
        let name: String
        let isRetriable: Bool
        let refreshesMetadata: Bool
        let message: String

        init(_ name: String, _ isRetriable: Bool, _ refreshesMetadata: Bool, _ message: String) {
            self.name = name
            self.isRetriable = isRetriable
            self.refreshesMetadata = refreshesMetadata
            self.message = message
        }
    }

    private var row: Row? {
        guard ErrorCode.allKnown.contains(self) else { return nil }
        return ErrorCode.table[Int(rawValue - ErrorCode.allKnown.lowerBound.rawValue)]
    }

    package var isError: Bool { rawValue != 0 }
    /// Whether the same request may succeed later; false for unknown codes.
    package var isRetriable: Bool { row?.isRetriable ?? false }
    /// Whether a client should refresh its metadata before retrying.
    package var refreshesMetadata: Bool { row?.refreshesMetadata ?? false }
    /// A human-readable message.
    package var message: String { row?.message ?? "Unknown error code." }
    /// Kafka's name for the error, such as `NOT_COORDINATOR`.
    package var description: String { row?.name ?? "ERROR_\(rawValue)" }
}

extension ErrorCode: Comparable {
    package static func < (left: ErrorCode, right: ErrorCode) -> Bool { left.rawValue < right.rawValue }
}

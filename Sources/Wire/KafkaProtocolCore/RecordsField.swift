// Opaque record batches within a message. A received field is a slice of the frame. An outgoing field holds slices and
// file regions, which are never copied.

package import Bytes

/// The value of a `records` field.
package enum RecordsField: Sendable {
    /// Null on the wire.
    case none
    /// Contiguous batches in memory.
    case bytes(ByteSlice)
    /// Batches in several chunks, some of which may be file regions.
    case chunks([Outgoing])

    package var isNone: Bool {
        if case .none = self { return true }
        return false
    }

    /// The total size in bytes; 0 if null.
    package var count: Int {
        switch self {
        case .none: 0
        case .bytes(let slice): slice.count
        case .chunks(let chunks): chunks.reduce(0) { $0 + $1.count }
        }
    }

    /// The batches if they form one in-memory slice, otherwise nil.
    package var slice: ByteSlice? {
        if case .bytes(let slice) = self { return slice }
        return nil
    }
}

extension RecordsField: Equatable {
    /// Whether both have equal bytes or the same chunks. A file region equals only itself.
    package static func == (left: RecordsField, right: RecordsField) -> Bool {
        switch (left, right) {
        case (.none, .none): return true
        case (.bytes(let left), .bytes(let right)): return left == right
        case (.chunks(let left), .chunks(let right)): return left.elementsEqual(right, by: areEqual)
        default: return false
        }
    }

    private static func areEqual(_ left: Outgoing, _ right: Outgoing) -> Bool {
        switch (left, right) {
        case (.bytes(let left), .bytes(let right)): left == right
        case (.file(let left), .file(let right)):
            left.source === right.source && left.position == right.position && left.count == right.count
        default: false
        }
    }
}

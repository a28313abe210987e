// The error for bytes that cannot be decoded, with its position.

/// The reason, the position in the decoded bytes, and the path of the field.
@usableFromInline
package struct DecodeError: Error, Equatable, Sendable, CustomStringConvertible {
    @usableFromInline
    package enum Reason: Equatable, Sendable {
        /// The field needs `needed` bytes and `remaining` are left.
        case truncated(needed: Int, remaining: Int)
        /// A negative length of a field that cannot be null.
        case negativeLength(Int)
        /// A length or count above the limit, or more than the remaining bytes allow.
        case lengthTooLarge(Int)
        /// The arrays have more elements than the reader allows.
        case tooManyElements
        /// A varint with more bytes than its type allows.
        case varintTooLong
        /// Text that is not UTF-8.
        case invalidText
        /// Null in a field that cannot be null in this version.
        case unexpectedNull
        /// Tagged fields that are not in ascending order.
        case tagOutOfOrder(UInt32)
        /// An unsupported message version.
        case unsupportedVersion(Int16)
        /// A value that the format does not allow.
        case invalidValue(String)
    }

    package var reason: Reason
    /// The position, from the start of the decoded bytes.
    package var position: Int
    /// The path of the field, such as `Topics[3].Partitions[0].Records`.
    package var path: String

    package init(_ reason: Reason, position: Int, path: String = "") {
        self.reason = reason
        self.position = position
        self.path = path
    }

    /// Returns the error with the enclosing field `outer` prepended to its path.
    package func within(_ outer: String) -> DecodeError {
        DecodeError(reason, position: position, path: path.isEmpty ? outer : "\(outer).\(path)")
    }

    @usableFromInline package var description: String {
        "\(reason), at byte \(position)\(path.isEmpty ? "" : " in \(path)")"
    }
}

extension DecodeError.Reason: CustomStringConvertible {
    @usableFromInline package var description: String {
        switch self {
        case .truncated(let needed, let remaining):
            """
            expected \(needed) \(needed == 1 ? "byte" : "bytes"), but only \(remaining) \
            \(remaining == 1 ? "is" : "are") left
            """
        case .negativeLength(let length): "the length \(length) is negative"
        case .lengthTooLarge(let length):
            "the length \(length) exceeds the limit or the remaining data"
        case .tooManyElements: "too many array elements"
        case .varintTooLong: "a varint is too long"
        case .invalidText: "the text is not valid UTF-8"
        case .unexpectedNull: "null is not allowed here"
        case .tagOutOfOrder(let tag): "tag \(tag) is out of order"
        case .unsupportedVersion(let version): "version \(version) is unknown"
        case .invalidValue(let value): "invalid value: \(value)"
        }
    }
}

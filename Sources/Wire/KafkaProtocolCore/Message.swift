// The protocols that generated Kafka messages and their nested structs conform to. `Message+Coding` adds whole-message
// encoding, decoding and version checks.

package import Bytes

/// A Kafka message or a struct nested within one.
///
/// The `version` parameters refer to the enclosing message and must be a version that it supports.
/// `Message.init(checking:version:)` validates this.
package protocol WireStruct: Sendable, Equatable {
    /// Initializes all fields to their defaults.
    init()
    /// Reads the fields of `version`. Errors include the field's path relative to this struct.
    init(from reader: inout ByteReader, version: Int16) throws(DecodeError)
    /// Writes the fields that exist in `version` and omits the rest.
    func write(to writer: inout ByteWriter, version: Int16)
    /// The number of bytes that `write` produces, including record batches.
    func encodedSize(version: Int16) -> Int
    /// The fields of `version` by name, for tools and tests.
    func dump(version: Int16) -> FieldDump
    /// Returns the path of a non-ignorable field whose value cannot be encoded in `version`, or nil.
    func unsupportedField(version: Int16) -> String?
}

extension WireStruct {
    package func unsupportedField(version: Int16) -> String? { nil }

    /// Creates a value with default fields and passes it to `configure`.
    @inlinable
    package init(_ configure: (inout Self) -> Void) {
        self.init()
        configure(&self)
    }
}

/// The role of a message schema. `metadata` is a metadata log record, `key` and `value` are the parts of a coordinator
/// record, and `data` is any other structure.
package enum MessageKind: Sendable, Hashable {
    case request, response, header, metadata, key, value, data
}

/// The listeners that serve a request.
package struct ListenerKinds: OptionSet, Sendable {
    package let rawValue: UInt8

    package init(rawValue: UInt8) { self.rawValue = rawValue }

    package static let broker = ListenerKinds(rawValue: 1)
    package static let controller = ListenerKinds(rawValue: 2)
}

/// A top-level, versioned message.
package protocol Message: WireStruct {
    static var messageName: String { get }
    static var kind: MessageKind { get }
    static var versions: ClosedRange<Int16> { get }
    /// The first flexible version (KIP-482), or `Int16.max` if there is none.
    static var flexibleFrom: Int16 { get }
    /// Whether the message can contain record batches. A writer does not copy them, so it reserves no capacity for
    /// them.
    static var carriesRecords: Bool { get }
}

extension Message {
    package static var carriesRecords: Bool { false }
}

package protocol RequestMessage: Message {
    associatedtype Response: ResponseMessage
    static var apiKey: ApiKey { get }
}

package protocol ResponseMessage: Message {
    static var apiKey: ApiKey { get }
    /// How long the client is throttled. Always 0 if the response has no such field.
    var throttleTimeMs: Int32 { get set }
}

extension ResponseMessage {
    package var throttleTimeMs: Int32 {
        get { 0 }
        set {}
    }
}

/// A record of the cluster metadata log.
package protocol MetadataMessage: Message {
    static var recordType: Int16 { get }
}

/// The key of a record in a coordinator's log. Its type number also determines the type of the value.
package protocol RecordKeyMessage: Message {
    associatedtype Value: RecordValueMessage
    static var recordType: Int16 { get }
}

/// The value of a record in a coordinator's log.
package protocol RecordValueMessage: Message {
    static var recordType: Int16 { get }
}

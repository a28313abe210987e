// The functions that every generated struct and message has, and the kinds of messages. The generator writes the
// conformances. `Message+Coding` decodes and encodes whole messages, and checks their versions.

package import Bytes

/// A struct of the protocol: a message or a part of one.
///
/// `init(from:version:)`, `write` and `encodedSize` take the version of the message that the struct belongs to, which
/// must be one that the message has; `Message.init(checking:version:)` checks it.
package protocol WireStruct: Sendable, Equatable {
    /// All fields at their defaults.
    init()
    /// Reads the fields of `version`. Throws with the path of the field, from this struct on.
    init(from reader: inout ByteReader, version: Int16) throws(DecodeError)
    /// Appends the fields of `version`. Values of fields that this version does not have are left out.
    func write(to writer: inout ByteWriter, version: Int16)
    /// The number of bytes that `write` appends, with the record batches.
    func encodedSize(version: Int16) -> Int
    /// The fields of `version` by name, for tools and tests.
    func dump(version: Int16) -> FieldDump
    /// The path of a field with a value that would be lost in `version` and must not be; nil if there is none.
    func unsupportedField(version: Int16) -> String?
}

extension WireStruct {
    package func unsupportedField(version: Int16) -> String? { nil }

    /// Makes a value in which `fill` sets some fields. The others have their defaults.
    @inlinable
    package init(_ fill: (inout Self) -> Void) {
        self.init()
        fill(&self)
    }
}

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

/// A whole message with its own versions.
package protocol Message: WireStruct {
    static var messageName: String { get }
    static var kind: MessageKind { get }
    static var versions: ClosedRange<Int16> { get }
    /// The first flexible version (KIP-482); `Int16.max` for never.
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

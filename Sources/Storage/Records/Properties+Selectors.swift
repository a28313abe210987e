// Converts the headers and properties of an AMQP message to the values that selectors compare.

import AmqpEncoding
import Bytes
import Selectors

extension Properties {
    /// AMQP consumers receive a Kafka producer's record as a persistent message.
    static let ofKafkaRecord: Properties = {
        var properties = Properties()
        properties[.deliveryMode] = ShortString([2])
        return properties
    }()

    private static let persistent = SelectorValue.text(ByteSlice("PERSISTENT".utf8))
    private static let nonPersistent = SelectorValue.text(ByteSlice("NON_PERSISTENT".utf8))
    /// Indexed by the scale of a decimal.
    private static let powersOfTen = Array(sequence(first: 1.0) { $0 * 10 }.prefix(256))

    /// The first header with this name; nil if there is none, or if a malformed header precedes it.
    func selectorValue(ofHeader name: ByteSlice, steps: inout Int) -> SelectorValue? {
        guard let view = headerView(name, steps: &steps) else { return nil }
        switch view {
        case .bool(let value): return .bool(value)
        case .integer(let number, _): return .integer(number)
        case .text(let bytes): return .text(bytes)
        case .void: return .null
        case .array, .table: return .other
        case .opaque(let bytes, let typeCode):
            switch Unicode.Scalar(typeCode) {
            case "T": return .integer(bytes.load(Int64.self, at: 0))
            case "f": return .double(Double(Float(bitPattern: bytes.load(UInt32.self, at: 0))))
            case "d": return .double(Double(bitPattern: bytes.load(UInt64.self, at: 0)))
            case "D": return .double(Double(bytes.load(UInt32.self, at: 1)) / Self.powersOfTen[Int(bytes[0])])
            default: return .text(bytes)
            }
        }
    }

    /// The property that a JMS field maps to. Null for other names.
    func selectorValue(of field: SelectorName.Field?) -> SelectorValue {
        switch field {
        case .priority: .integer(Int64(priority ?? Int(RecordTraits.defaultPriority)))
        case .type: bytes(of: .type).map(SelectorValue.text) ?? .null
        case .correlationId: bytes(of: .correlationId).map(SelectorValue.text) ?? .null
        case .messageId: bytes(of: .messageId).map(SelectorValue.text) ?? .null
        // AMQP counts seconds, and JMS milliseconds.
        case .timestamp: bytes(of: .timestamp).map { .integer($0.load(Int64.self, at: 0) &* 1000) } ?? .null
        case .deliveryMode: isPersistent ? Self.persistent : Self.nonPersistent
        case .userId: bytes(of: .userId).map(SelectorValue.text) ?? .null
        case .groupSequence: .integer(0)
        default: .null
        }
    }
}

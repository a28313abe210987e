// Evaluates selectors on Kafka records and AMQP messages. A lookup scans the encoded headers and allocates nothing.

import AmqpEncoding
import Basics
package import Bytes
package import Selectors

extension Selector {
    /// Returns the value of a field that depends on the message's queue or on JMS's names, and nil for other fields.
    package typealias DeliveryFields = (SelectorName.Field) -> SelectorValue?

    /// Evaluates the selector on a record's untyped headers. In a queue's record, the AMQP message's typed headers and
    /// properties take precedence. Adds the work done to `steps`.
    package func evaluate(
        _ record: Record, partition: Int32, steps: inout Int, deliveryFields: DeliveryFields = { _ in nil }
    ) -> Result {
        let properties = record.amqpProperties
        return evaluate(steps: &steps) { name, steps in
            switch name.field {
            case .recordKey: return record.key.map(SelectorValue.untyped) ?? .null
            case .recordTimestamp: return .integer(record.timestamp.milliseconds)
            case .recordPartition: return .integer(Int64(partition))
            case .recordOffset: return .integer(record.offset.rawValue)
            default: if let value = name.field.flatMap(deliveryFields) { return value }
            }
            if let value = properties?.selectorValue(ofHeader: name.bytes, steps: &steps) { return value }
            steps += record.headerCount
            if let bytes = record.header(where: { $0 == name.bytes }) { return .untyped(bytes) }
            if name.field == .priority, let priority = record.publishedPriority { return .integer(Int64(priority)) }
            return (properties ?? .ofKafkaRecord).selectorValue(of: name.field)
        }
    }

    /// Evaluates the selector on the flags and properties of an AMQP content header. The `record.*` names are null.
    package func evaluate(amqpProperties: ByteSlice, steps: inout Int, deliveryFields: DeliveryFields = { _ in nil })
        -> Result
    {
        guard let properties = try? Properties(amqpProperties, validation: .skippingHeaders) else {
            return evaluate { _ in .null }
        }
        return evaluate(steps: &steps) { name, steps in
            switch name.field {
            case .recordKey, .recordTimestamp, .recordPartition, .recordOffset: .null
            default:
                name.field.flatMap(deliveryFields) ?? properties.selectorValue(ofHeader: name.bytes, steps: &steps)
                    ?? properties.selectorValue(of: name.field)
            }
        }
    }

    package func evaluate(_ record: Record, partition: Int32) -> Result {
        var steps = 0
        return evaluate(record, partition: partition, steps: &steps)
    }

    package func evaluate(amqpProperties: ByteSlice) -> Result {
        var steps = 0
        return evaluate(amqpProperties: amqpProperties, steps: &steps)
    }
}

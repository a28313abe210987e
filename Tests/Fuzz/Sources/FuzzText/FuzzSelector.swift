// Fuzzes selectors: the parser, the evaluator, and the lookups in Kafka records and AMQP properties.

import Basics
import Bytes
import FuzzDriver
import Records
import Selectors

/// The input is encoded AMQP properties, a header value and a selector. RocketMQ's dialect includes JMS's.
func fuzzSelector(_ input: inout Input) {
    let properties = ByteSlice(input.part())
    let header = ByteSlice(input.part())
    let text = input.text()
    let selector: Selector
    do {
        selector = try Selector(text, dialect: .rocketMq)
    } catch {
        precondition((1...text.unicodeScalars.count + 1).contains(error.column), "an error's column is in the text")
        precondition(error.description.printable == error.description, "an error is safe to print")
        return
    }
    // The negation may exceed a limit.
    let negation = try? Selector("NOT (\(text))", dialect: .rocketMq)
    func check(_ evaluate: (Selector) -> Selector.Result) {
        let results = [evaluate(selector), negation.map(evaluate)]
        precondition(results != [.selected, .selected], "a selector and its negation exclude each other")
    }
    check { $0.evaluate(amqpProperties: properties) }
    let values: [SelectorValue] = [
        .untyped(header), .text(header), .integer(.min), .integer(-1), .double(.nan), .bool(true), .other, .null,
    ]
    for shift in values.indices { check { $0.evaluate { values[($0 + shift) % values.count] } } }
    for envelope in [ByteSlice([0, 1, 0] + properties.array), properties] {
        let record = record(headers: [
            RecordHeader(key: "a", value: header), RecordHeader(key: "amqp", value: envelope),
        ])
        check { $0.evaluate(record, partition: 0) }
    }
}

private func record(headers: [RecordHeader]) -> Record {
    var builder = RecordBatchBuilder()
    builder.append(timestamp: Timestamp(milliseconds: 1), key: headers[0].value, value: nil, headers: headers)
    guard let bytes = try? builder.finish(), let batch = RecordBatch(bytes),
        var reader = try? RecordReader(batch, maxDecompressedBytes: .max), let record = try? reader.next()
    else { preconditionFailure("a built batch is readable") }
    return record
}

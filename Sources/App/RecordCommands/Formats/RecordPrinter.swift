// Formats records as selected on the command line, for standard output or for a child process's standard input.

import Basics
import Bytes
import ClientCore
import CommandKit
import Records

final class RecordPrinter {
    let output = Output()
    private let format: RecordFormat
    private let isJson: Bool
    /// Whether every JSON line has AMQP properties, even for records from Kafka producers.
    private let printsMessages: Bool

    init(_ format: RecordFormat, isJson: Bool, printsMessages: Bool = false) {
        self.format = format
        self.isJson = isJson
        self.printsMessages = printsMessages
    }

    func print(_ record: Record, of partition: TopicPartition) throws {
        if isJson {
            let line = RecordJson.line(record, of: partition, asMessage: printsMessages)
            try RecordJson.write(line, to: output, isForTerminal: format.isForTerminal)
        } else {
            try format.write(record, of: partition, to: output)
        }
    }

    /// Returns a child process's standard input: the record's value, or the whole record as JSON.
    func input(_ record: Record, of partition: TopicPartition) -> ByteSlice {
        isJson ? ByteSlice(RecordJson.line(record, of: partition)) : record.value ?? .empty
    }
}

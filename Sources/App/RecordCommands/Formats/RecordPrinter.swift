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

    init(_ format: RecordFormat, isJson: Bool) {
        self.format = format
        self.isJson = isJson
    }

    func print(_ record: Record, of partition: TopicPartition) throws {
        if isJson {
            try RecordJson.write(record, of: partition, to: output, isForTerminal: format.isForTerminal)
        } else {
            try format.write(record, of: partition, to: output)
        }
    }

    /// Returns a child process's standard input: the record's value, or the whole record as JSON.
    func input(_ record: Record, of partition: TopicPartition) -> ByteSlice {
        isJson ? ByteSlice(RecordJson.line(record, of: partition)) : record.value ?? .empty
    }
}

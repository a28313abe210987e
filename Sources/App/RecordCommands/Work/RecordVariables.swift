// Exposes a record's metadata as environment variables for the `martlet work --exec` child process.

import Basics
import Bytes
import ClientCore
import Records

enum RecordVariables {
    static let prefix = "RECORD_"
    /// The size limit of a key or header. On Linux, exec fails if a variable exceeds 128 KiB.
    private static let maxValueBytes = 32 << 10
    /// The size limit of all headers together, since they share the environment space with the other variables.
    private static let maxHeaderBytes = 256 << 10

    /// Returns the variables in the form NAME=VALUE.
    static func all(_ item: AcquiredRecords.Item, of partition: TopicPartition) -> [[UInt8]] {
        let record = item.record
        var variables: [[UInt8]] = [
            ("TOPIC", partition.topic), ("PARTITION", "\(partition.partition)"), ("OFFSET", "\(record.offset)"),
            ("TIMESTAMP", "\(record.timestamp)"), ("DELIVERY_COUNT", "\(item.deliveryCount)"),
        ].map { Array("\(prefix)\($0)=\($1)".utf8) }
        if let key = record.key.flatMap({ variable("KEY", value: $0) }) { variables.append(key) }
        var remainingBytes = maxHeaderBytes
        for header in record.displayedHeaders {
            guard let value = header.value, let variable = variable("HEADER_" + name(header.key), value: value),
                variable.count <= remainingBytes
            else {
                continue
            }
            remainingBytes -= variable.count
            variables.append(variable)
        }
        return variables
    }

    private static func variable(_ name: String, value: ByteSlice) -> [UInt8]? {
        let bytes = value.array
        guard name.utf8.count + bytes.count <= maxValueBytes, !bytes.contains(0) else { return nil }
        return Array("\(prefix)\(name)=".utf8) + bytes
    }

    /// `trace-id` becomes `TRACE_ID`.
    private static func name(_ header: String) -> String {
        String(
            decoding: header.utf8.map { byte in
                switch byte {
                case UInt8(ascii: "a")...UInt8(ascii: "z"): byte - 32
                case UInt8(ascii: "A")...UInt8(ascii: "Z"), UInt8(ascii: "0")...UInt8(ascii: "9"): byte
                default: UInt8(ascii: "_")
                }
            }, as: UTF8.self)
    }
}

import Basics
import Bytes
import Foundation
import KafkaProtocol
import Log
import RecordedData
import Records
import Testing
import Transactions

@Suite struct RecordTests {
    @Test func `Kafka's transaction records round-trip byte for byte`() throws {
        let directory = FileManager.default.temporaryDirectory.appendingPathComponent("transaction-records-\(UUID())")
        try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(at: directory) }
        try Recorded.unpack("data-clean", to: directory.path, members: "*/__transaction_state-*/*.log")
        var states: Set<TransactionState> = []
        let files =
            FileManager.default.enumerator(at: directory, includingPropertiesForKeys: nil)?.compactMap { $0 as? URL }
            ?? []
        for file in files where file.pathExtension == "log" {
            var bytes = ByteSlice(Array(try Data(contentsOf: file)))
            while let batch = RecordBatch(bytes) {
                bytes = bytes.dropFirst(batch.bytes.count)
                guard !batch.header.isControl else { continue }
                for (_, record) in try batch.plainRecords() {
                    let key = ByteSlice(try #require(record.key))
                    let decoded = try TransactionRecord(key: key, value: record.value.map { ByteSlice($0) })
                    #expect(decoded.plain == record)
                    guard let value = decoded.value else { continue }
                    let transaction = Transaction(value)
                    states.insert(transaction.state)
                    // Kafka writes the partitions in hash order.
                    let again = Transaction(transaction.recordValue(version: decoded.version))
                    #expect(again == transaction)
                    if transaction.partitions.count <= 1 {
                        let written = TransactionRecord(
                            decoded.transactionalId, value: transaction.recordValue(version: decoded.version),
                            version: decoded.version)
                        #expect(written.plain == record)
                    }
                }
            }
        }
        #expect(
            states.isSuperset(of: [.empty, .ongoing, .prepareCommit, .prepareAbort, .completeCommit, .completeAbort]))
    }
}

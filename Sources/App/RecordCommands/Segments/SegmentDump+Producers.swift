// Dumps producer state snapshots (.snapshot) and aborted transaction indexes (.txnindex) for `martlet offsets
// --segment`. `reportProblem` prints a decoding error as an output line and makes the command exit with 1.

import Basics
import Bytes
import CommandKit
import Log

extension SegmentDump {
    mutating func dumpTransactions() throws {
        let bytes = try content()
        if !json { try output.write("Dumping \(path)\n") }
        do {
            for entry in try TransactionIndex.decode(bytes) {
                try write([
                    ("version", .int(0)), ("producerId", .int(entry.producerId)),
                    ("firstOffset", .int(entry.firstOffset.rawValue)), ("lastOffset", .int(entry.lastOffset.rawValue)),
                    ("lastStableOffset", .int(entry.lastStableOffset.rawValue)),
                ])
            }
        } catch let error as DecodeError {
            try reportProblem("\(error)")
        }
    }

    mutating func dumpProducers() throws {
        let bytes = try content()
        if !json { try output.write("Dumping \(path)\n") }
        do {
            for (id, producer) in try ProducerSnapshot.decode(bytes).producers {
                try show(id, producer: producer)
            }
        } catch let error as DecodeError {
            try reportProblem("\(error)")
        }
    }

    private func show(_ id: Int64, producer: ProducerStates.Producer) throws {
        let start = producer.transactionStart
        var fields: [(String, Json)] = [
            ("producerId", .int(id)), ("producerEpoch", .int(producer.epoch)),
            ("coordinatorEpoch", .int(producer.coordinatorEpoch)),
            ("currentTxnFirstOffset", optional(start == .none ? nil : start.rawValue)),
            ("lastTimestamp", .int(producer.lastTimestamp.milliseconds)),
        ]
        if let last = producer.batches.last {
            fields += [
                ("firstSequence", .int(last.firstSequence)), ("lastSequence", .int(last.lastSequence)),
                ("lastOffset", .int(last.lastOffset.rawValue)), ("offsetDelta", .int(last.offsetDelta)),
                ("timestamp", .int(last.timestamp.milliseconds)),
            ]
        }
        try write(fields)
    }
}

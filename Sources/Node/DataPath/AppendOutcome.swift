// The result of appending one batch for a producer.

package import Basics
import Log
package import Partitions
import Records
package import ReplicaManagement

package enum AppendOutcome {
    /// The batch was appended, or duplicates one that was. `time` is the append time if the topic uses LogAppendTime.
    case stored(at: Offset, time: Timestamp, logStart: Offset)
    indirect case failed(AppendFailure)

    init(_ result: AppendResult, appendTime: Timestamp) {
        self =
            switch result {
            case .appended(let base, let start): .stored(at: base, time: appendTime, logStart: start)
            case .duplicate(let base, let time, let start): .stored(at: base, time: time, logStart: start)
            case .rejected(let error): .failed(.log(error))
            }
    }
}

package enum AppendFailure {
    case partition(PartitionError)
    case batch(InvalidBatchError, logStart: Offset)
    case log(AppendError)
    case timedOut
    /// The delayed records could not be stored in their delay log for now, for example after a timeout or for lack of
    /// memory, and the client should retry. If this was an idempotent producer's first batch, the partition would
    /// accept a later batch and then reject this one forever, so the connection stays paused and must be closed.
    case notDelayed(wasFirst: Bool)
    /// A protocol-specific error.
    case refused(any Error)

    init(_ error: InvalidBatchError, replica: Partition) {
        self = .batch(error, logStart: error.includesLogStart ? replica.log.startOffset : .none)
    }
}

extension RecordBatch {
    /// The timestamp set during validation, if the topic uses LogAppendTime.
    var appendTime: Timestamp { header.isLogAppendTime ? header.maxTimestamp : .none }
}

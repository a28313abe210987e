// What becomes of a batch that a client wants to have appended.

package import Basics
import Log
import Records
package import Replicas
package import Replication

package enum AppendOutcome {
    /// The log has the batch, perhaps from an earlier request. `time` is the time of the append if the topic stores that.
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
    /// The waiting log has not taken the delayed records of the batch in time. If that `wasFirst` of an idempotent producer, the log would
    /// take a later batch, and then never this one: so the connection stays paused, and must be closed.
    case notDelayed(wasFirst: Bool)
    /// A reason of the client's own protocol.
    case refused(any Error)

    init(_ error: InvalidBatchError, _ replica: Partition) {
        self = .batch(error, logStart: error.namesStart ? replica.log.startOffset : .none)
    }
}

extension RecordBatch {
    /// The time that the validation has given it, if its topic stores the time of the append.
    var appendTime: Timestamp { header.isLogAppendTime ? header.maxTimestamp : .none }
}

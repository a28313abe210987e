// A model of a share partition's persisted state. It fences earlier leader epochs. Of two states for a record, the
// higher delivery count wins, then the more advanced state.

import Basics
import ShareGroups

struct ShareStore {
    enum Refusal { case fenced }

    private(set) var startOffset: Int64?
    private(set) var records: [Int64: ShareStateBatch] = [:]
    private(set) var completeCount: Int32 = 0
    private var leaderEpoch: Int32 = 0

    /// Reads the state for a new leader.
    mutating func read(leaderEpoch epoch: Int32) -> ShareState {
        leaderEpoch = max(leaderEpoch, epoch)
        var state = ShareState(stateEpoch: 1, startOffset: startOffset)
        for offset in records.keys.sorted() {
            guard var batch = records[offset] else { continue }
            batch.first = offset
            batch.last = offset
            state.batches.append(batch)
        }
        return state
    }

    mutating func write(_ write: ShareWrite, leaderEpoch epoch: Int32) -> Refusal? {
        guard epoch == leaderEpoch else { return .fenced }
        startOffset = max(startOffset ?? write.startOffset, write.startOffset)
        completeCount = write.completeCount
        for batch in write.batches {
            for offset in batch.first...batch.last {
                guard let known = records[offset] else {
                    records[offset] = batch
                    continue
                }
                let isNewer = (batch.deliveryCount, batch.state.rawValue) >= (known.deliveryCount, known.state.rawValue)
                if isNewer { records[offset] = batch }
            }
        }
        records = records.filter { $0.key >= startOffset ?? 0 }
        return nil
    }
}

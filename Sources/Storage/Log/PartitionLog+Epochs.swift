// The leader epochs of a log: where the records of each leader begin (KIP-101).
//
// Invariant: `leader-epoch-checkpoint` has the epochs of all batches below the recovery point. A start after a crash
// reads the later ones from the batches. An epoch without a record may be forgotten.

package import Basics
import Environment
import Records
import Synchronization

extension PartitionLog {
    package var epochs: LeaderEpochs { readers.withLock { $0.epochs } }

    /// Records that the leader of `epoch` begins at the log end offset.
    package func beginEpoch(_ epoch: LeaderEpoch) {
        readers.withLock { _ = $0.epochs.begin(epoch, at: $0.published.end) }
    }

    /// Forgets epochs without a record: their leaders wrote nothing before the next one was elected.
    package func forgetEmptyEpochs() {
        readers.withLock { _ = $0.epochs.truncate(to: $0.published.end) }
    }

    /// Writes `leader-epoch-checkpoint` if its content is not that of `epochs`.
    func writeEpochs(_ fileSystem: any FileSystem) throws(StorageError) {
        let epochs = epochs
        guard durability.withLock({ $0.writtenEpochs }) != epochs else { return }
        try epochs.write(to: directory, fileSystem: fileSystem)
        durability.withLock { $0.writtenEpochs = epochs }
    }
}

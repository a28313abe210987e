// Checks the tiered storage invariants of one partition:
//
// 1. Only committed records are uploaded, and no name is used by two uploads.
// 2. A replica deletes its copy only of records that the bucket has, from its own log start offset on.
// 3. No object is deleted above the log start offset of an in-sync replica.
// 4. A consumer reads each record as acknowledged, with the leader's epoch for that offset, and gets no fatal error for
//    data that is only unreachable.
// 5. In-sync replicas have one history.
// 6. When the faults end, the bucket gets all records, and loses those below the log start offset.

import Basics
import Broker
import Bytes
import Environment
import Log
import Partitions
import Records
import ReplicaManagement

final class BucketOracle {
    private let cluster: QueueCluster
    private let bucket: VirtualBucket
    private(set) var violations: [String] = []
    /// The value of each record that was acknowledged to be committed, by its offset.
    var acknowledged: [Int64: String] = [:]
    /// The highest offset sent in a DeleteRecords request.
    var deletedEnd = Offset.zero
    private var writers: [String: ObjectIdentifier] = [:]
    private var lives: [ProcessLifetime] = []
    /// The first segment of each replica, with the truncation that it belongs to.
    private var firstSegments: [String: (log: PartitionLog, base: Offset, truncations: Int)] = [:]

    init(_ cluster: QueueCluster, bucket: VirtualBucket) {
        self.cluster = cluster
        self.bucket = bucket
        bucket.onRequest = { [unowned self] machine, request in check(request, from: machine) }
    }

    func recordViolation(_ text: String) {
        cluster.simulator.addTrace("VIOLATION \(text)")
        violations.append(text)
    }

    static func replica(on machine: Machine?) -> Partition? {
        machine?.broker?.replicas.view.topic(BucketScenario.topic)?.replicas[0]
    }

    var leader: Partition? {
        BucketOracle.replica(on: cluster.leader(of: BucketScenario.topic)).flatMap { $0.leader == nil ? nil : $0 }
    }

    private static func object(_ path: String) -> ObjectName? {
        path.hasSuffix(".log") ? path.split(separator: "/").last.flatMap { ObjectName($0) } : nil
    }

    var objects: [ObjectName] { bucket.objects.keys.sorted().compactMap(BucketOracle.object) }

    /// The first offset from `start` on that no object has, or has had: a replica that lags does not know what its
    /// leader deletes.
    func uploadedEnd(from start: Offset) -> Offset {
        bucket.written.sorted().compactMap(BucketOracle.object).reduce(start) { $1.base <= $0 ? max($0, $1.end) : $0 }
    }

    private func check(_ request: BucketRequest, from machine: Machine) {
        guard let replica = BucketOracle.replica(on: machine) else { return }
        if case .upload(let path, _) = request, let name = BucketOracle.object(path) {
            if name.end > replica.highWatermark {
                recordViolation("\(machine.name) uploads \(name), and has committed \(replica.highWatermark)")
            }
        }
        if case .put(let path, _, _) = request, path.contains("/facts/") {
            lives.append(machine.lifetime)
            let writer = ObjectIdentifier(machine.lifetime)
            if writers.updateValue(writer, forKey: path) ?? writer != writer {
                recordViolation("two processes write \(path)")
            }
        }
        guard case .delete(let path) = request, let name = BucketOracle.object(path) else { return }
        for other in cluster.brokers where replica.leader?.inSync.contains(where: { "n\($0)" == other.name }) ?? false {
            // A process that has just begun may have an empty disk.
            guard other.hasStarted, let log = BucketOracle.replica(on: other)?.log, log.endOffset >= name.end,
                log.startOffset < name.end
            else {
                continue
            }
            recordViolation("\(name) is deleted, and \(other.name) is in sync with the start \(log.startOffset)")
        }
    }

    /// Checks every 20 ms that replicas delete only uploaded segments.
    func watch() {
        for machine in cluster.brokers {
            guard let log = BucketOracle.replica(on: machine)?.log, case let view = log.view else { continue }
            let before = firstSegments.updateValue(
                (log, view.segments[0].base, view.truncationCount), forKey: machine.name)
            guard let before, before.log === log, before.truncations == view.truncationCount,
                before.base < view.segments[0].base,
                case let first = max(view.startOffset, before.base), case let end = uploadedEnd(from: first),
                end < view.localStartOffset
            else { continue }
            recordViolation(
                "\(machine.name) has deleted its copy below \(view.localStartOffset), and the bucket lacks \(end)")
        }
        cluster.simulator.after(20_000_000) { [weak self] in self?.watch() }
    }

    /// An unclean election has made `replica` the leader: what it lacks is lost.
    func acceptLoss(by replica: Partition) {
        let end = replica.leader?.epochStart ?? replica.log.endOffset
        acknowledged = acknowledged.filter { $0.key < end.rawValue }
    }

    /// Checks what a fetch at `offset` has got from `replica`. Returns the offset behind it.
    func check(_ records: ByteSlice, at offset: Offset, from replica: Partition?) -> Offset {
        var next = offset
        for batch in RecordBatchSequence(records) {
            let header = batch.header
            if header.baseOffset > next { recordViolation("a reader at \(next) gets \(header.baseOffset)") }
            if let epoch = replica?.log.epochs.epoch(at: header.lastOffset), replica?.leader != nil,
                epoch != header.leaderEpoch
            {
                recordViolation(
                    "a reader gets \(header.baseOffset) of epoch \(header.leaderEpoch), and the leader has \(epoch) there"
                )
            }
            guard var reader = try? RecordReader(batch, maxDecompressedBytes: .max) else { break }
            while let record = try? reader.next() {
                guard let known = acknowledged[record.offset.rawValue], known != record.value?.string else { continue }
                recordViolation(
                    "\(record.offset) was acknowledged as \(known), and is read as \(record.value?.string ?? "")")
            }
            next = header.nextOffset
        }
        return next
    }

    /// Compares leader epoch histories. Call only while all replicas are in sync.
    func checkHistories() {
        guard let leader else { return }
        for machine in cluster.brokers {
            guard let other = BucketOracle.replica(on: machine),
                case let start = max(leader.log.startOffset, other.log.startOffset),
                case let range = start..<max(start, min(leader.highWatermark, other.log.endOffset)),
                case let end = leader.log.epochs.commonPrefixEnd(with: other.log.epochs, in: range),
                end < range.upperBound
            else { continue }
            recordViolation("\(machine.name) is in sync, and has another history than its leader from \(end) on")
        }
    }
}

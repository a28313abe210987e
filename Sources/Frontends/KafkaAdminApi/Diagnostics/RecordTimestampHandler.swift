// Reports the timestamps of the records at given offsets, so that a client can show a group's lag as an age without
// fetching batches.
//
// The query is a record search whose keys are all `at=PARTITION:OFFSET`, to which older releases respond without
// entries. Each `time.<number>` response entry holds epoch milliseconds, or is empty if only transaction markers and
// empty batches follow. A partition without an entry is left to the client, whose fetch gets the record or the error.

import Basics
import DataPath
import Environment
import KafkaApi
import KafkaProtocol
import Log
import MetadataService
import Partitions
import ReplicaManagement

enum RecordTimestampHandler {
    private static let keyPrefix = "at="
    /// How long one query may occupy a pool thread, not counting its last read.
    private static let timeLimit: Duration = .seconds(2)
    /// One query's limit for the batches that it reads whole, although their first records allow an estimate.
    private static let maxExactBytes = 4 << 20

    private struct Lookup: Sendable {
        var partition: Int32
        var replica: Partition
        var offset: Offset
    }

    static func handles(_ resources: [DiagnosticQueries.Resource]) -> Bool {
        resources.allSatisfy { $0.configurationKeys?.first?.hasPrefix(keyPrefix) ?? false }
    }

    static func query(
        _ resources: [DiagnosticQueries.Resource], call: Call,
        completion: @escaping ([DiagnosticQueries.Result]) -> Void
    ) {
        let topics = resources.map { (name: $0.resourceName, lookups: lookups(in: $0, shard: call.shard)) }
        let clock = call.shard.node.environment.clock
        let work: @Sendable () -> [DiagnosticQueries.Result] = {
            let deadline = clock.now + timeLimit
            let exactBytes = maxExactBytes / max(1, topics.reduce(0) { $0 + $1.lookups.count })
            return topics.map { topic in
                let entries = topic.lookups.compactMap {
                    clock.now < deadline ? entry(for: $0, maxExactBytes: exactBytes) : nil
                }
                return DiagnosticRpc.search.result(name: topic.name, entries: entries)
            }
        }
        call.runOnPool(for: .searches, work, completion: completion)
    }

    /// Returns at most one lookup for each partition that this node leads.
    private static func lookups(in resource: DiagnosticQueries.Resource, shard: Shard) -> [Lookup] {
        let topic = shard.view.topic(resource.resourceName)
        var seen: Set<Int32> = []
        var lookups: [Lookup] = []
        for key in resource.configurationKeys ?? [] where key.hasPrefix(keyPrefix) {
            let numbers = key.dropFirst(keyPrefix.count).split(separator: ":", maxSplits: 1).compactMap { Int64($0) }
            guard numbers.count == 2, let partition = Int32(exactly: numbers[0]),
                let replica = try? shard.context.replica(partition, of: topic), replica.leader != nil,
                seen.insert(partition).inserted
            else { continue }
            lookups.append(Lookup(partition: partition, replica: replica, offset: Offset(numbers[1])))
        }
        return lookups
    }

    private static func entry(for lookup: Lookup, maxExactBytes: Int) -> DiagnosticRpc.Entry? {
        let log = lookup.replica.log
        let limit = lookup.replica.highWatermark
        // The log only estimates the timestamps of records in tiered storage.
        guard lookup.offset >= log.localStartOffset, lookup.offset < limit else { return nil }
        do throws(StorageError) {
            let time = try log.timestamp(ofRecordAt: lookup.offset, limit: limit, maxExactBytes: maxExactBytes)
            return ("time.\(lookup.partition)", time.map { "\($0.milliseconds)" } ?? "")
        } catch {
            return nil
        }
    }
}

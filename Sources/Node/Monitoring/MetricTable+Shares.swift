// Share group metrics, reported by the partition leaders.

import Basics

extension MetricTable {
    static let shares: [Metric] = [
        .gauge(
            "martlet_share_records", by: "group", "topic", "state",
            help:
                "Records that a share group has not done: acquired by members, available, delayed, or archiving (waiting for dead letters)."
        ) { sample in
            sample.shares.flatMap { share in
                share.records.sorted { $0.key < $1.key }.map {
                    LabeledValue(share.group, share.topic, $0.key, value: $0.value)
                }
            }
        },
        .gauge(
            "martlet_share_next_try_seconds", by: "group", "topic",
            help:
                "Time until members get records again, if all that the group may have unfinished wait for their next try; else 0."
        ) { sample in sample.shares.map { LabeledValue($0.group, $0.topic, value: $0.nextAttemptDelay) } },
        .gauge(
            "martlet_share_unwritten_dead_letters", by: "group", "topic",
            help: "Records that wait since their dead letters could not be written."
        ) { sample in sample.shares.map { LabeledValue($0.group, $0.topic, value: $0.unwrittenDeadLetterCount) } },
        .gauge(
            "martlet_queue_stalled_seconds", by: "topic", "operation",
            help: "How long an operation of a queue or share group has made no progress."
        ) { sample in
            let stalls = sample.loops.flatMap { $0.shares.stalls + ($0.shares.amqp?.stalls ?? []) }
            let longest = Dictionary(
                stalls.map { ([$0.topic, $0.operation.rawValue], $0.duration) }, uniquingKeysWith: max)
            return longest.sorted { $0.value > $1.value }.prefix(NodeSample.maxShares).map {
                LabeledValue($0.key[0], $0.key[1], value: $0.value)
            }
        },
        .gauge(
            "martlet_share_waiting_records", by: "group", "topic",
            help: "Records that wait for a member of a share group, delayed ones included: the length of a queue."
        ) { sample in sample.shares.map { LabeledValue($0.group, $0.topic, value: $0.waitingCount) } },
        .gauge(
            "martlet_share_failed_without_dead_letters", by: "group", "topic",
            help:
                "Records that were given up after their last delivery, and got no dead letters; until an hour after the last one."
        ) { sample in
            let all = sample.loops.flatMap(\.shares.failures).sorted { $0.key.lexicographicallyPrecedes($1.key) }
            return all.prefix(NodeSample.maxShares).map { LabeledValue($0.key[0], $0.key[1], value: $0.value) }
        },
        .counter(
            "martlet_share_given_up_total", by: "cause",
            help: "Records that were given up without dead letters: rejected, failed, expired, or by overflow."
        ) { sample in
            sample.shareCounters.discarded.sorted { $0.key < $1.key }.map { LabeledValue($0.key, value: $0.value) }
        },
        .gauge("martlet_share_sessions", help: "Members of share groups that fetch from this node.") { sample in
            sample.loops.reduce(0) { $0 + $1.shares.sessionCount }
        },
        .counter("martlet_share_deliveries_total", help: "Records that members of share groups got.") {
            $0.shareCounters.delivered
        },
        .counter(
            "martlet_share_acknowledgements_total", by: "type",
            help: "Records by type of acknowledgement; expired if there was none before the lock ended."
        ) { sample in
            let counters = sample.shareCounters
            return [
                ("accept", counters.accepted), ("release", counters.released), ("reject", counters.rejected),
                ("renew", counters.renewed), ("expired", counters.expired),
            ].map { LabeledValue($0, value: $1) }
        },
        .counter("martlet_share_dead_letters_total", help: "Records that were written to dead-letter topics.") {
            $0.shareCounters.deadLetters
        },
        .counter(
            "martlet_share_dead_letter_failures_total",
            help: "Attempts to write dead letters that failed. The records wait for the next one."
        ) { $0.shareCounters.failedDeadLetters },
    ]
}

extension NodeSample {
    /// The maximum group-topic pairs with their own series. Bounds label cardinality, since clients choose group names.
    fileprivate static let maxShares = 200

    var shares: [ShareSample] {
        let all = loops.flatMap(\.shares.samples).sorted { ($0.group, $0.topic) < ($1.group, $1.topic) }
        guard all.count > NodeSample.maxShares else { return all }
        var others = ShareSample(group: "other", topic: "other")
        for share in all[NodeSample.maxShares...] {
            others.records.merge(share.records, uniquingKeysWith: +)
            others.nextAttemptDelay = max(others.nextAttemptDelay, share.nextAttemptDelay)
            others.unwrittenDeadLetterCount += share.unwrittenDeadLetterCount
            others.waitingCount += share.waitingCount
        }
        return all[..<NodeSample.maxShares] + [others]
    }

    var shareCounters: ShareCounters { loops.reduce(into: ShareCounters()) { $0 += $1.shares.counters } }
}

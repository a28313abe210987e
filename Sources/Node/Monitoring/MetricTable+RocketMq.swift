// Metrics of the RocketMQ listener and its coordinators. A node that has neither reports none.

import Basics

/// One event loop's counters since startup, and the state of its coordinators.
package struct RocketMqSample: Sendable {
    /// By request code. Unsupported requests share -1.
    package var requests: [Int32: Int] = [:]
    /// By response code.
    package var refusals: [Int32: Int] = [:]
    package var sentCount = 0
    package var deliveredCount = 0
    package var retryCount = 0
    package var deadLetterCount = 0
    package var abandonedCount = 0
    package var throttleTime = Duration.zero
    package var lockCount = 0
    package var halfMessageCount = 0

    package init() {}
}

extension NodeSample {
    fileprivate func rocketMqTotal(_ value: (RocketMqSample) -> Int) -> Int? {
        let samples = loops.compactMap(\.rocketMq)
        return samples.isEmpty ? nil : samples.reduce(0) { $0 + value($1) }
    }

    fileprivate func rocketMqTotals(_ counts: (RocketMqSample) -> [Int32: Int]) -> [LabeledValue<Int>] {
        loops.compactMap(\.rocketMq).reduce(into: [Int32: Int]()) { $0.merge(counts($1), uniquingKeysWith: +) }
            .sorted { $0.key < $1.key }.map { LabeledValue($0.key < 0 ? "other" : "\($0.key)", value: $0.value) }
    }
}

extension MetricTable {
    static let rocketMq: [Metric] = [
        .counter("martlet_rocketmq_requests_total", by: "code", help: "RocketMQ requests, by request code.") {
            $0.rocketMqTotals(\.requests)
        },
        .counter("martlet_rocketmq_refusals_total", by: "code", help: "Refused RocketMQ requests, by response code.") {
            $0.rocketMqTotals(\.refusals)
        },
        .counter("martlet_rocketmq_sent_messages_total", help: "Messages accepted from RocketMQ producers.") {
            $0.rocketMqTotal(\.sentCount)
        },
        .counter("martlet_rocketmq_delivered_messages_total", help: "Messages delivered to RocketMQ consumers.") {
            $0.rocketMqTotal(\.deliveredCount)
        },
        .counter("martlet_rocketmq_retries_total", help: "Messages that RocketMQ consumers sent back for a retry.") {
            $0.rocketMqTotal(\.retryCount)
        },
        .counter("martlet_rocketmq_dead_letters_total", help: "Messages written to RocketMQ dead-letter topics.") {
            $0.rocketMqTotal(\.deadLetterCount)
        },
        .counter(
            "martlet_rocketmq_abandoned_messages_total",
            help: "Transactional messages moved to TRANS_CHECK_MAX_TIME_TOPIC instead of being delivered."
        ) {
            $0.rocketMqTotal(\.abandonedCount)
        },
        .counter(
            "martlet_rocketmq_throttled_seconds_total",
            help: "How long RocketMQ clients were paused by quotas, or because a disk is filling up."
        ) { sample in
            sample.rocketMqTotal { Int($0.throttleTime.wholeMilliseconds) }.map { Duration.milliseconds($0) }
        },
        .gauge("martlet_rocketmq_locks", help: "Queue locks of ordered consumers that this node coordinates.") {
            $0.rocketMqTotal(\.lockCount)
        },
        .gauge("martlet_rocketmq_half_messages", help: "Undelivered transactional messages that this node coordinates.")
        {
            $0.rocketMqTotal(\.halfMessageCount)
        },
    ]
}

// Metrics of the node's `MemoryBudget`.

import Environment
import Log
import MetadataService
import ReplicaManagement

extension MetricTable {
    static let memory: [Metric] = [
        .gauge("martlet_memory_budget_bytes", help: "The size of the node's memory budget.") { $0.node.memory.limit },
        .gauge("martlet_memory_reserved_bytes", by: "use", help: "The part of the memory budget that is in use.") {
            sample in
            MemoryBudget.Use.allCases.map { LabeledValue($0.label, value: sample.node.memory.usedBytes(of: $0)) }
        },
        .counter(
            "martlet_producers_evicted_total",
            help: "Idle producers evicted from a partition replica because producer state filled its memory share."
        ) { $0.replicas.local.producerMemory.evictedCount },
        .gauge(
            "martlet_producer_state_incomplete_seconds",
            help: "How much longer an evicted producer may retry a batch, which would be stored twice."
        ) { $0.replicas.local.producerMemory.incompleteTime(at: $0.node.environment.clock.now) },
    ]
}

extension MemoryBudget.Use {
    /// The name of the case, in snake case.
    fileprivate var label: String { "\(self)".map { $0.isUppercase ? "_" + $0.lowercased() : String($0) }.joined() }
}

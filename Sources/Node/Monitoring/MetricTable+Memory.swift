// Metrics of the node's `MemoryBudget`.

import Environment
import MetadataService

extension MetricTable {
    static let memory: [Metric] = [
        .gauge("martlet_memory_budget_bytes", help: "The size of the node's memory budget.") { $0.node.memory.limit },
        .gauge("martlet_memory_reserved_bytes", by: "use", help: "The part of the memory budget that is in use.") {
            sample in
            MemoryBudget.Use.allCases.map { LabeledValue($0.label, value: sample.node.memory.usedBytes(of: $0)) }
        },
    ]
}

extension MemoryBudget.Use {
    /// The name of the case, in snake case.
    fileprivate var label: String { "\(self)".map { $0.isUppercase ? "_" + $0.lowercased() : String($0) }.joined() }
}

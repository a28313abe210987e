// Records the outcome of each simulated transaction.

import Basics

/// Checks invariants T1 and T2 of `ClusterTransactions`.
final class TransactionOracle {
    enum End { case committed, aborted }

    private struct Known {
        var count: Int
        /// Nil while the outcome is unknown.
        var end: End?
    }

    private let oracle: ClusterOracle
    private var transactions: [String: Known] = [:]

    init(_ oracle: ClusterOracle) { self.oracle = oracle }

    func begin(_ name: String, count: Int) { transactions[name] = Known(count: count) }

    func end(_ name: String, end: End) {
        oracle.simulator.addTrace("\(end) \(name)")
        transactions[name]?.end = end
    }

    /// Values are `TRANSACTION/INDEX`.
    func check(_ values: [String]) {
        let found = Dictionary(grouping: values) { String($0.prefix { $0 != "/" }) }
        for (name, known) in transactions.sorted(by: { $0.key < $1.key }) {
            let records = found[name] ?? []
            if Set(records).count != records.count {
                oracle.recordViolation("T1 some record of \(name) stands twice: \(records.sorted())")
            }
            switch known.end {
            case .committed where records.count != known.count:
                oracle.recordViolation(
                    "T1 \(name) was committed, and \(records.count) of \(known.count) records are there")
            case .aborted where !records.isEmpty:
                oracle.recordViolation("T1 \(name) was aborted, and \(records.count) records are there")
            case nil where !records.isEmpty && records.count != known.count:
                oracle.recordViolation("T2 \(records.count) of \(known.count) records of \(name) are there")
            default: break
            }
        }
        for name in found.keys.sorted() where transactions[name] == nil {
            oracle.recordViolation("T1 nobody has written \(name)")
        }
    }
}

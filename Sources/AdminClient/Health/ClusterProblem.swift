// Something that is wrong with a cluster. `ClusterCondition` finds them; commands, the console and `doctor` print them.

package import Basics
import Client

package struct ClusterProblem: Hashable, Sendable {
    package enum Severity: Int, Comparable, Sendable {
        /// The cluster is healthy in spite of it.
        case warning
        /// Something is missing, and clients can work.
        case degraded
        /// Some records cannot be written or read.
        case offline
        /// Nothing can change, since no controller leads the metadata quorum.
        case noQuorum

        package static func < (left: Severity, right: Severity) -> Bool { left.rawValue < right.rawValue }
    }

    package var severity: Severity
    /// A stable name for programs, such as `offline-partition`.
    package var kind: String
    /// What is wrong, without a full stop.
    package var text: String
    /// What helps; nil if another problem of the list says it.
    package var remedy: String?
    /// The partitions, if the problem is one of partitions and their names are known.
    package private(set) var partitions: [TopicPartition] = []
    /// What each of the partitions has or lacks.
    private var part = ""

    package init(_ severity: Severity, _ kind: String, _ text: String, remedy: String? = nil) {
        (self.severity, self.kind, self.text, self.remedy) = (severity, kind, text, remedy)
    }

    /// A problem of partitions. `one` and `many` say what a partition, or several, have or lack.
    package init(
        _ severity: Severity, _ kind: String, of found: MissingPartitions.Group, _ one: String, _ many: String, remedy: String?
    ) {
        let name = found.count == 1 ? found.names.first.map { "\($0)" } : nil
        let text = name.map { "\($0) \(one)" } ?? counted(found.count, "partition \(one)", "partitions \(many)")
        self.init(severity, kind, text, remedy: remedy)
        (partitions, part) = (found.names, one)
    }

    /// The problem of each partition, if it is one of several; otherwise the problem itself.
    package var single: [ClusterProblem] {
        guard partitions.count > 1 else { return [self] }
        return partitions.map { partition in
            var problem = self
            (problem.text, problem.partitions) = ("\(partition) \(part)", [partition])
            return problem
        }
    }

    /// The problem with its remedy in one line, for a terminal.
    package var line: String { text + (remedy.map { "; \($0)" } ?? "") }

    /// The same as sentences.
    package var sentences: String {
        [text, remedy].compactMap { $0 }.map { $0.prefix(1).uppercased() + $0.dropFirst() + "." }.joined(separator: " ")
    }
}

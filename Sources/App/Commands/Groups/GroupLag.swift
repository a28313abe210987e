// Samples a group's lag for CLI output, with rates since the first sample and, for share groups, the states of
// unfinished records.

import AdminClient
import Basics
import ClientCore
import CommandKit
import Environment
import KafkaProtocol
import Reactor

/// Fetches the lag of a group repeatedly. Owner: the main thread.
struct GroupLagSampler {
    struct Report {
        var lag: GroupLagReport
        /// For a share group, the states of its unfinished records.
        var shares = ShareReport()
    }

    private let session: Session
    private let coordinator: Confined<CoordinatorClient>
    private var samples = LagSamples()

    init(_ session: Session, coordinator: Confined<CoordinatorClient>) {
        self.session = session
        self.coordinator = coordinator
    }

    /// Returns the current lag, restricted to `topics` unless that is empty.
    mutating func fetchLag(topics: [String] = [], ages: GroupLagReport.AgeLookup = .limited) throws -> Report {
        var report = Report(
            lag: try Failure.wrapping { try GroupLagReport(coordinator, client: session, topics: topics, ages: ages) })
        samples.addRates(to: &report.lag.partitions, at: SystemClock().now)
        if report.lag.group.type == "share" { report.shares = try session.shareReport(of: report.lag.group.id) }
        return report
    }
}

extension [ShareOffset] {
    var offsets: [TopicPartition: Offset] { Dictionary(map { ($0.partition, $0.start) }) { first, _ in first } }
}

extension Session {
    /// Returns whether the group is a share group. A group that does not exist counts as one only if it belongs to a
    /// queue (its ID starts with `queue`) and has share offsets.
    func isShareGroup(_ coordinator: Confined<CoordinatorClient>) throws -> Bool {
        if let type = try type(of: coordinator) { return type == "share" }
        // A queue consumed only by AMQP clients has a share offset, even though no member has ever created its group.
        let offsets: [ShareOffset]? = try? admin { admin, done in
            if coordinator.value.key.hasPrefix("queue") {
                admin.shareOffsets(coordinator.value, completion: done)
            } else {
                done(.success([]))
            }
        }
        return offsets?.isEmpty == false
    }

    /// Returns the type of a group; nil if it does not exist.
    func type(of coordinator: Confined<CoordinatorClient>) throws -> String? { try existingGroup(coordinator)?.type }

    func existingGroup(_ coordinator: Confined<CoordinatorClient>) throws -> DescribedGroup? {
        let found: Result<DescribedGroup, ClientError> = result { $0.describeGroup(coordinator.value, completion: $1) }
        if case .failure(.refused(.groupIdNotFound, _)) = found { return nil }
        return try value(found)
    }

    func shareOffsets(_ coordinator: Confined<CoordinatorClient>) throws -> [ShareOffset] {
        try admin { $0.shareOffsets(coordinator.value, completion: $1) }
    }
}

// What is wrong with a cluster: one list for `cluster health`, `doctor` and the console.
//
// A new entry is a line of `checks`. If a single metric of a broker tells it, it is a line of `MetricCheck.all`.

package import Basics
package import Client
import Environment
import WireProtocol

package struct ClusterCondition: Sendable {
    private static let checks: [@Sendable (ClusterCondition) -> [ClusterProblem]] = [
        { $0.leaderlessQuorum }, { $0.offlinePartitions }, { $0.fencedBrokers }, { $0.silentVoters }, { $0.refusedWrites },
        { $0.missingReplicas }, { $0.nodeProblems },
    ]

    package var nodes: [NodeInfo]
    /// Why it is unknown, if no leader of the quorum describes it.
    package var quorum: Result<QuorumDescription, ClientError>
    package var partitions: MissingPartitions
    package var reports: [NodeReport]
    package let metrics: [NodeMetric]

    /// With nil for `partitions`, the metrics of the brokers count them.
    package init(
        nodes: [NodeInfo], quorum: Result<QuorumDescription, ClientError>, partitions: MissingPartitions? = nil,
        reports: [NodeReport] = [], metrics: [NodeMetric]? = nil
    ) {
        (self.nodes, self.quorum, self.reports) = (nodes, quorum, reports)
        self.metrics = metrics ?? reports.flatMap(\.values)
        self.partitions = partitions ?? MissingPartitions(self.metrics)
    }

    /// Asks all brokers. The number of requests does not depend on that of topics.
    package init(_ client: some WaitingClient) throws(ClientError) {
        let nodes: [NodeInfo] = try client.ask { $0.describeNodes(completion: $1) }
        let alive = nodes.alive
        // Both at once: without a leader of the quorum the second one takes its time.
        let (reports, quorum): ([NodeReport], Result<QuorumDescription, ClientError>) = client.call(within: .seconds(5)) {
            admin, done in
            var reports: [NodeReport]?
            var quorum: Result<QuorumDescription, ClientError>?
            func finish() { if let reports, let quorum { done((reports, quorum)) } }
            admin.nodeReports(alive) {
                reports = $0
                finish()
            }
            admin.describeQuorum() {
                quorum = $0
                finish()
            }
        }
        self.init(nodes: nodes, quorum: quorum, reports: reports)
    }

    /// All problems, the most severe first.
    package var problems: [ClusterProblem] {
        // What several nodes report of the cluster is there once.
        var texts: Set<String> = []
        let found = ClusterCondition.checks.flatMap { $0(self) }.filter { texts.insert($0.text).inserted }
        return found.enumerated().sorted { ($1.element.severity, $0.offset) < ($0.element.severity, $1.offset) }.map(\.element)
    }

    // MARK: The quorum

    private var leaderlessQuorum: [ClusterProblem] {
        // A broker that does not support the request may have a controller.
        guard case .failure(let error) = quorum, !error.isUnsupported else { return [] }
        guard !error.isMissingRight else {
            let text = "the metadata quorum may have problems that you must not see"
            return [ClusterProblem(.warning, ClusterProblem.hidden, text, remedy: "this needs the right to describe the cluster")]
        }
        return [ClusterProblem(.noQuorum, "no-quorum", error.quorumText)]
    }

    private var silentVoters: [ClusterProblem] {
        let silent = (try? quorum.get())?.silentVoters ?? []
        return silent.map { voter in
            ClusterProblem(
                .degraded, "silent-voter", "voter \(voter) does not follow the leader of the metadata quorum",
                remedy: isFenced(voter) ? nil : "look at the log of that node, and start it")
        }
    }

    // MARK: Partitions

    private var offlinePartitions: [ClusterProblem] {
        guard partitions.offline.count > 0 else { return [] }
        let rest = "no leader: nobody can read or write there"
        return [
            ClusterProblem(
                .offline, "offline-partition", of: partitions.offline, "has \(rest)", "have \(rest)",
                remedy: "start the brokers with the replicas")
        ]
    }

    private var refusedWrites: [ClusterProblem] {
        let count = Int(metrics.reduce(0) { $0 + ($1.name == "martlet_partitions_under_min_isr" ? $1.value : 0) })
        guard count > 0 else { return [] }
        return [
            ClusterProblem(
                .degraded, "few-in-sync",
                "\(counted(count, "partition refuses", "partitions refuse")) writes with acks=all: too few replicas are in sync")
        ]
    }

    private var missingReplicas: [ClusterProblem] {
        partitions.lacking.sorted { $0.key < $1.key }.map { node, lacking in
            let rest = "the replica on broker \(node)"
            return ClusterProblem(
                .degraded, "under-replicated", of: lacking, "lacks \(rest)", "lack \(rest)",
                remedy: isFenced(node) ? nil : "the broker catches up, or its log says why not")
        }
    }

    // MARK: Brokers

    private func isFenced(_ node: NodeId) -> Bool { nodes.contains { $0.broker.id == node && $0.isFenced } }

    private var fencedBrokers: [ClusterProblem] {
        nodes.filter(\.isFenced).map { node in
            ClusterProblem(
                .degraded, "fenced-broker", "broker \(node.broker.id) is down: the controller gets no heartbeats from it",
                remedy: "look at its log, and start it")
        }
    }

    private var nodeProblems: [ClusterProblem] { reports.flatMap(\.problems) + metrics.compactMap { ClusterProblem($0) } }
}

extension ClusterProblem {
    /// The kind of what a client lacks the right to know.
    package static let hidden = "hidden"
}

extension QuorumDescription {
    /// A voter that has not fetched for this time counts as silent.
    private static let silenceMax = Duration.seconds(10)

    package var silentVoters: [NodeId] {
        replicas.filter { replica in
            replica.isVoter && (silence(replica).map { $0 > QuorumDescription.silenceMax } ?? true)
        }.map(\.node)
    }
}

extension ClientError {
    /// Why the quorum is not described.
    package var quorumText: String { isLeaderless ? "no controller leads the metadata quorum" : "\(self)" }

    /// Whether the broker knows no leader of the quorum.
    private var isLeaderless: Bool {
        guard case .refused(let code, _) = self else { return false }
        return [.notLeaderOrFollower, .leaderNotAvailable, .notController, .requestTimedOut].contains(code)
    }

    /// Whether the broker has refused a request since the user lacks a right.
    package var isMissingRight: Bool {
        guard case .refused(let code, _) = self else { return false }
        return [
            .topicAuthorizationFailed, .groupAuthorizationFailed, .clusterAuthorizationFailed, .transactionalIdAuthorizationFailed,
        ].contains(code)
    }
}

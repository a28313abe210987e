// Recreates the streams groups that standalone recorded requests need. `GoldenStreamsTests` replays whole sessions.

import KafkaProtocol

extension ReplayFixture {
    private typealias Request = StreamsGroupHeartbeatRequest

    func prepareStreamsGroup(_ exchange: RecordedExchange) throws {
        guard exchange.key == .streamsGroupHeartbeat else {
            for group in try exchange.response(StreamsGroupDescribeResponse.self).groups where group.errorCode == .none
            {
                try joinStreams(group.groupId, as: "member")
            }
            return
        }
        let request = try exchange.request(Request.self)
        guard exchange.errors.isSubset(of: [0, 25, 110]), request.memberEpoch != 0 else { return }
        try joinStreams(request.groupId, as: exchange.errors.contains(25) ? "another" : request.memberId)
    }

    /// Joins with a topology shaped like the recorded ones. Its source topic does not exist, which keeps the broker
    /// from creating internal topics.
    private func joinStreams(_ group: String, as member: String) throws {
        let changelog = Request.TopicInfo {
            ($0.name, $0.topicConfigs) = (
                "changelog",
                [
                    .init {
                        $0.key = "cleanup.policy"
                        $0.value = "compact"
                    }
                ]
            )
        }
        let subtopologies: [Request.Subtopology] = [
            .init {
                $0.subtopologyId = "0"
                $0.sourceTopics = ["none"]
                $0.repartitionSinkTopics = ["repartition"]
                $0.stateChangelogTopics = [changelog]
            },
            .init { ($0.subtopologyId, $0.repartitionSourceTopics) = ("1", [.init { $0.name = "repartition" }]) },
        ]
        let request = Request {
            $0.groupId = group
            $0.memberId = member
            $0.rebalanceTimeoutMs = 30_000
            $0.activeTasks = []
            $0.standbyTasks = []
            $0.warmupTasks = []
            $0.topology = .init { $0.subtopologies = subtopologies }
            $0.userEndpoint = .init {
                $0.host = "127.0.0.1"
                $0.port = 9999
            }
            $0.clientTags = [
                .init {
                    $0.key = "zone"
                    $0.value = "a"
                }
            ]
        }
        let deadline = ContinuousClock.now + .seconds(60)
        while true {
            let code = try peer.call(request, version: 1).errorCode
            if code == .none { return }
            guard code.isRetriable, ContinuousClock.now < deadline else {
                throw TestFailure("cannot join \(group): \(code)")
            }
        }
    }
}

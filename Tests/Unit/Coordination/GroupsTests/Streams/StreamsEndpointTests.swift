// The map from endpoints to partitions that a streams group sends to its members for interactive queries.

import Basics
import ClusterImage
import Groups
import KafkaProtocol
import Testing

@Suite struct StreamsEndpointTests {
    private let coordinator = TestCoordinator.streams(["t": 2])

    @discardableResult
    private func join(_ member: String, port: UInt16, reading topics: [String] = ["t"]) throws
        -> StreamsGroupHeartbeatResponse
    {
        var request = Heartbeat(member, 0, topology: .init { $0.subtopologies = [.subtopology("0", reads: topics)] })
        request.userEndpoint = .init {
            $0.host = "host"
            $0.port = port
        }
        return try coordinator.send(request).response
    }

    private func heartbeat(after response: StreamsGroupHeartbeatResponse) -> Heartbeat {
        var request = Heartbeat(response.memberId, response.memberEpoch)
        request.endpointInformationEpoch = response.endpointInformationEpoch
        return request
    }

    private func endpoints(_ response: StreamsGroupHeartbeatResponse) -> [String]? {
        response.partitionsByUserEndpoint?.map { "\($0.userEndpoint.port) \($0.activePartitions.map(\.partitions))" }
    }

    @Test func `a new coordinator resends endpoints`() throws {
        let next = heartbeat(after: try join("a", port: 80))
        #expect(endpoints(try coordinator.send(next).response) == nil)
        #expect(endpoints(try coordinator.reloaded().send(next).response) == ["80 [[0, 1]]"])
    }

    @Test func `the threads of an instance share one entry`() throws {
        try join("a", port: 80)
        let next = heartbeat(after: try join("b", port: 80))
        try coordinator.send(Heartbeat("a", 2, owned: [:]))
        let response = try coordinator.send(next).response
        #expect(response.tasks?.count == 1)
        #expect(endpoints(response) == ["80 [[0, 1]]"])
    }

    @Test func `a task between owners is listed at its next owner, also for a new member`() throws {
        let first = try join("a", port: 80)
        try join("b", port: 81)
        let revoking = try coordinator.send(heartbeat(after: first)).response
        #expect(revoking.tasks?.count == 1 && endpoints(revoking) == ["80 [[0]]", "81 [[1]]"])
        let joined = try join("c", port: 81)
        #expect(endpoints(joined) == ["80 [[0]]", "81 [[1]]"])
    }

    @Test func `endpoints are withheld while a task has no next owner`() throws {
        try join("a", port: 80)
        let joined = try join("b", port: 81)
        try coordinator.send(Heartbeat("a", 2, owned: [:]))
        let next = heartbeat(after: try coordinator.send(heartbeat(after: joined)).response)
        coordinator.configure("g", "streams.assignment.interval.ms", "1000")
        try coordinator.send(Heartbeat("a", -1))
        let early = try coordinator.send(next).response
        #expect(endpoints(early) == nil && early.endpointInformationEpoch == next.endpointInformationEpoch)
        coordinator.advance(.seconds(2))
        #expect(endpoints(try coordinator.send(next).response) == ["81 [[0, 1]]"])
    }

    @Test func `an added partition is published although no task moves`() throws {
        coordinator.createTopic("u", 1)
        let next = heartbeat(after: try join("a", port: 80, reading: ["t", "u"]))
        coordinator.changeImage { ConsumerHarness.addPartition($0.topicIds["u"] ?? .zero, 1, to: &$0) }
        #expect(endpoints(try coordinator.send(next).response) == ["80 [[0, 1], [0, 1]]"])
    }

    @Test func `the endpoint of a departed member is withdrawn although no task moves`() throws {
        var next = heartbeat(after: try join("a", port: 80))
        let joined = try join("b", port: 81)
        #expect(endpoints(joined) == ["80 [[0, 1]]", "81 []"])
        next.endpointInformationEpoch = joined.endpointInformationEpoch
        try coordinator.send(Heartbeat("b", -1))
        #expect(endpoints(try coordinator.send(next).response) == ["80 [[0, 1]]"])
    }
}

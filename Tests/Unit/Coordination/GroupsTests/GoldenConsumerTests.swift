import Basics
import Bytes
import CoordinatorKit
import Foundation
import Groups
import KafkaProtocol
import RecordedData
import Testing

/// Heartbeats that real clients and a real Kafka 4.4 exchanged.
@Suite struct GoldenConsumerTests {
    private struct Exchange {
        var version: Int16
        var request: ConsumerGroupHeartbeatRequest
        var response: ConsumerGroupHeartbeatResponse
    }

    private func exchanges() throws -> [Exchange] {
        let wire = try Recorded.directory.appendingPathComponent("wire")
        let names = try FileManager.default.contentsOfDirectory(atPath: wire.path).sorted()
        return try names.filter { $0.hasPrefix("68-") && $0.contains("-req-") }.map { name in
            let version: Int16 = name.contains("-v0-") ? 0 : 1
            func body(_ name: String, header: Int16) throws -> ByteReader {
                var reader = ByteReader(ByteSlice(try Recorded.bytes("wire/\(name)")))
                if header == 2 {
                    _ = try RequestHeader(checking: &reader, version: 2)
                } else {
                    _ = try ResponseHeader(checking: &reader, version: 1)
                }
                return reader
            }
            var request = try body(name, header: 2)
            var response = try body(name.replacingOccurrences(of: "-req-", with: "-res-"), header: 1)
            return Exchange(
                version: version, request: try ConsumerGroupHeartbeatRequest(checking: &request, version: version),
                response: try ConsumerGroupHeartbeatResponse(checking: &response, version: version))
        }
    }

    @Test func `request validation matches Kafka's errors and messages`() throws {
        let exchanges = try exchanges()
        #expect(exchanges.count == 10)
        // An authorization failure hides all other errors.
        for exchange in exchanges where exchange.response.errorCode != .groupAuthorizationFailed {
            let objection = ConsumerGroup.requestError(
                for: exchange.request, version: exchange.version, settings: GroupSettings())
            let isObjection = [.invalidRequest, .unsupportedAssignor].contains(exchange.response.errorCode)
            #expect(objection?.code == (isObjection ? exchange.response.errorCode : nil))
            if isObjection { #expect(objection?.message == exchange.response.errorMessage) }
        }
    }

    @Test func `a group that does not know the member answers as Kafka did`() throws {
        for exchange in try exchanges() where exchange.response.errorCode == .unknownMemberId {
            var group = ConsumerGroup(id: exchange.request.groupId)
            var step = GroupResult()
            let client = GroupClient(id: "c", host: "/h", version: exchange.version, newMemberId: .zero)
            let harness = ConsumerHarness()
            _ = group.heartbeat(
                exchange.request, client: client, token: ReplyToken(RequestNumber(1)), context: harness.context,
                result: &step)
            guard let response = step.replies.first?.content as? ConsumerGroupHeartbeatResponse else {
                Issue.record("no answer")
                continue
            }
            #expect(response == exchange.response)
        }
    }
}

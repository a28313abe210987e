import Basics
import Bytes
import CoordinatorKit
import Foundation
import Groups
import KafkaProtocol
import RecordedData
import Testing

/// Tests against heartbeats recorded between real clients and Kafka 4.4.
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
            let validationError = ConsumerGroup.requestError(
                for: exchange.request, version: exchange.version, settings: GroupSettings())
            let isValidationError = [.invalidRequest, .unsupportedAssignor].contains(exchange.response.errorCode)
            #expect(validationError?.code == (isValidationError ? exchange.response.errorCode : nil))
            if isValidationError { #expect(validationError?.message == exchange.response.errorMessage) }
        }
    }

    @Test func `the response to an unknown member matches Kafka's`() throws {
        for exchange in try exchanges() where exchange.response.errorCode == .unknownMemberId {
            var group = ConsumerGroup(id: exchange.request.groupId)
            var result = GroupResult()
            let client = GroupClient(id: "c", host: "/h", version: exchange.version, newMemberId: .zero)
            let harness = ConsumerHarness()
            _ = group.heartbeat(
                exchange.request, client: client, token: ReplyToken(RequestNumber(1)), context: harness.context,
                result: &result)
            guard let response = result.replies.first?.content as? ConsumerGroupHeartbeatResponse else {
                Issue.record("no answer")
                continue
            }
            #expect(response == exchange.response)
        }
    }
}

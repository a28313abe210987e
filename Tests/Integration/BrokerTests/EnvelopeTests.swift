// Tests the Envelope API, with which brokers forward client requests to the controller (KIP-590).

import Bytes
import KafkaProtocol
import MetadataService
import Testing

@Suite struct EnvelopeTests {
    private func envelope<Request: ControllerRequest>(
        _ response: Request.Response, _ type: Request.Type, version: Int16
    ) -> EnvelopeResponse {
        EnvelopeResponse(response, to: type, version: version, correlationId: 3)
    }

    private func created(_ code: ErrorCode) -> CreateTopicsResponse {
        let result = CreateTopicsResponse.CreatableTopicResult {
            $0.name = "t"
            $0.errorCode = code
        }
        return CreateTopicsResponse { $0.topics = [result] }
    }

    @Test(arguments: [ErrorCode.none, .topicAlreadyExists])
    func `the controller's response is returned unchanged`(code: ErrorCode) throws {
        let outer = envelope(created(code), CreateTopicsRequest.self, version: 7)
        #expect(outer.errorCode == .none)
        let (id, fields) = try readResponse(try #require(outer.responseData), .createTopics, 7)
        #expect(id == 3 && fields.errors == [Int64(code.rawValue)])
    }

    @Test func `an inactive controller's response becomes an envelope-level error`() {
        let outer = envelope(created(.notController), CreateTopicsRequest.self, version: 7)
        #expect(outer.errorCode == .notController && outer.responseData == nil)
        let quorum = DescribeQuorumResponse {
            let partition = DescribeQuorumResponse.PartitionData { $0.errorCode = .notLeaderOrFollower }
            $0.topics = [DescribeQuorumResponse.TopicData { $0.partitions = [partition] }]
        }
        #expect(envelope(quorum, DescribeQuorumRequest.self, version: 2).errorCode == .notController)
    }

    @Test func `a request unsupported by an older controller fails with an explanation`() {
        let quota = AlterClientQuotasRequest { $0.entries = [AlterClientQuotasRequest.EntryData()] }
            .unsupportedResponse("why")
        #expect(quota.entries.map(\.errorCode) == [.unsupportedVersion] && quota.entries.map(\.errorMessage) == ["why"])
        let deletion = AlterUserScramCredentialsRequest.ScramCredentialDeletion { $0.name = "alice" }
        let user = AlterUserScramCredentialsRequest { $0.deletions = [deletion] }.unsupportedResponse("why")
        #expect(user.results.map(\.errorCode) == [.unsupportedVersion] && user.results.map(\.errorMessage) == ["why"])
    }
}

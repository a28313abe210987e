// Tests authorization behavior beyond the per-API error codes listed in `ApiPermissions`.

import Acl
import Basics
import Bytes
import KafkaProtocol
import Testing

@Suite struct AuthorizationDetailTests {
    private static let anna = SecuredBroker.anna

    /// Runs `body` against a broker that has the topic `t`. The client `admin` is a super user, and `anna` has only the
    /// permissions in `rules`.
    private func withClients(
        _ rules: [AclBinding] = [], _ settings: [String: String] = [:],
        _ body: (TestBroker, _ admin: Peer, _ anna: Peer) throws -> Void
    ) throws {
        try withBroker(SecuredBroker.settings.merging(settings) { $1 }) { broker in
            let admin = try Peer(port: broker.clientPort, as: "admin")
            try admin.create("t")
            try admin.allow(rules)
            try body(broker, admin, try Peer(port: broker.clientPort, as: "anna"))
        }
    }

    @Test func `an unauthorized produce with acks=0 closes the connection`() throws {
        try withClients { broker, admin, anna in
            anna.send(Peer.produceRequest(try batch(), to: "t", acks: 0), version: 9)
            guard case .closed = anna.receive() else { throw TestFailure("the connection is open") }
            #expect(try admin.records("t").isEmpty)
        }
    }

    @Test func `the authorized part of a request is served`() throws {
        let rules = [
            AclBinding(.allow, principal: AuthorizationDetailTests.anna, operation: .write, type: .topic, name: "t")
        ]
        try withClients(rules) { _, admin, anna in
            var request = Peer.produceRequest(try batch(), to: "t")
            request.topicData += Peer.produceRequest(try batch(), to: "other").topicData
            let results = try anna.call(request, version: 9).responses
            #expect(results.map(\.name) == ["t", "other"])
            #expect(results.map { $0.partitionResponses[0].errorCode } == [.none, .topicAuthorizationFailed])
            #expect(try admin.records("t").count == 3)
        }
    }

    @Test func `automatic topic creation requires the Create permission`() throws {
        let rules = ["seen", "made"].map {
            AclBinding(.allow, principal: AuthorizationDetailTests.anna, operation: .describe, type: .topic, name: $0)
        }
        try withClients(
            rules + [
                AclBinding(
                    .allow, principal: AuthorizationDetailTests.anna, operation: .create, type: .topic, name: "made")
            ]
        ) { _, _, anna in
            let request = MetadataRequest {
                $0.topics = ["seen", "made", "hidden"].map { name in
                    MetadataRequest.MetadataRequestTopic { $0.name = name }
                }
            }
            let errors = Dictionary(
                uniqueKeysWithValues: try anna.call(request, version: 12).topics.map { ($0.name ?? "", $0.errorCode) })
            #expect(errors == ["seen": .topicAuthorizationFailed, "made": .none, "hidden": .topicAuthorizationFailed])
        }
    }

    @Test func `CreateTopics omits the topic config without the DescribeConfigs permission`() throws {
        try withClients([
            AclBinding(
                .allow, principal: AuthorizationDetailTests.anna, operation: .create, type: .cluster,
                name: "kafka-cluster")
        ]) { _, admin, anna in
            func create(_ peer: Peer, _ name: String) throws -> CreateTopicsResponse.CreatableTopicResult {
                let topic = CreateTopicsRequest.CreatableTopic {
                    $0.name = name
                    $0.numPartitions = 2
                    $0.replicationFactor = 1
                }
                return try peer.call(CreateTopicsRequest { $0.topics = [topic] }, version: 7).topics[0]
            }
            let hidden = try create(anna, "a")
            #expect(hidden.errorCode == .none && hidden.topicConfigErrorCode == .topicAuthorizationFailed)
            #expect(hidden.configs == nil && hidden.numPartitions == -1 && hidden.replicationFactor == -1)
            let seen = try create(admin, "b")
            #expect(seen.topicConfigErrorCode == .none && seen.configs?.isEmpty == false && seen.numPartitions == 2)
        }
    }

    /// Each operation is reported as the bit `1 << operation code` (KIP-430).
    @Test func `authorized operations reflect the client's ACLs`() throws {
        let rules = [
            AclBinding(.allow, principal: AuthorizationDetailTests.anna, operation: .read, type: .topic, name: "t"),
            AclBinding(
                .allow, principal: AuthorizationDetailTests.anna, operation: .alterConfigs, type: .cluster,
                name: "kafka-cluster"),
        ]
        try withClients(rules) { _, admin, anna in
            let request = MetadataRequest {
                $0.topics = [MetadataRequest.MetadataRequestTopic { $0.name = "t" }]
                $0.includeTopicAuthorizedOperations = true
                $0.includeClusterAuthorizedOperations = true
            }
            let found = try anna.call(request, version: 10)
            #expect(found.topics[0].topicAuthorizedOperations == 1 << 3 | 1 << 8)
            // Authorized cluster operations are reported only to clients with the Describe permission on the cluster.
            #expect(found.clusterAuthorizedOperations == 0)
            try admin.allow([
                AclBinding(
                    .allow, principal: AuthorizationDetailTests.anna, operation: .describe, type: .cluster,
                    name: "kafka-cluster")
            ])
            #expect(try anna.call(request, version: 10).clusterAuthorizedOperations == 1 << 8 | 1 << 10 | 1 << 11)
        }
    }

    @Test func `an unauthorized CreateTopics returns Kafka's error message`() throws {
        try withClients { _, _, anna in
            let topic = CreateTopicsRequest.CreatableTopic {
                $0.name = "x"
                $0.numPartitions = 1
                $0.replicationFactor = 1
            }
            let result = try #require(
                try anna.call(CreateTopicsRequest { $0.topics = [topic] }, version: 7).topics.first)
            #expect(result.errorCode == .topicAuthorizationFailed && result.errorMessage == "Authorization failed.")
        }
    }

    @Test(arguments: [("127.0.0.0/8", ErrorCode.none), ("10.0.0.0/8", .topicAuthorizationFailed)])
    func `an ACL host can be a CIDR range`(host: String, code: ErrorCode) throws {
        try withClients([
            AclBinding(
                .allow, principal: AuthorizationDetailTests.anna, operation: .read, type: .topic, name: "t", host: host)
        ]) { _, _, anna in
            let found = try anna.fetch("t", from: 0, sessionId: 0, epoch: -1, version: 12).responses[0].partitions[0]
            #expect(found.errorCode == code)
        }
    }

    @Test func `an ACL with an invalid CIDR range is rejected`() throws {
        try withClients { _, admin, _ in
            let rules = ["10.0.0.0/33", "all/8", "10.0.0.0/"].map {
                AclBinding(
                    .allow, principal: AuthorizationDetailTests.anna, operation: .read, type: .topic, name: "t",
                    host: $0)
            }
            let results = try admin.call(CreateAclsRequest { $0.creations = rules.map(\.creation) }, version: 3).results
            #expect(results.map(\.errorCode) == [.invalidRequest, .invalidRequest, .invalidRequest])
        }
    }

    @Test func `a requester can describe a delegation token created for another owner`() throws {
        try withClients([
            AclBinding(
                .allow, principal: AuthorizationDetailTests.anna, operation: .createTokens, type: .user,
                name: "User:bob")
        ]) { _, _, anna in
            let request = CreateDelegationTokenRequest {
                $0.ownerPrincipalType = "User"
                $0.ownerPrincipalName = "bob"
                $0.maxLifetimeMs = -1
            }
            let token = try anna.call(request, version: 3)
            #expect(token.errorCode == .none)
            let all = try anna.call(DescribeDelegationTokenRequest { $0.owners = nil }, version: 3).tokens
            #expect(all.map(\.tokenId) == [token.tokenId])
        }
    }

    @Test func `a fetch session stops serving a topic when the Read permission is revoked`() throws {
        try withClients([
            AclBinding(.allow, principal: AuthorizationDetailTests.anna, operation: .read, type: .topic, name: "t")
        ]) { _, admin, anna in
            _ = try admin.produce(batch(), to: "t")
            let first = try anna.fetch("t", from: 0, sessionId: 0, epoch: 0, version: 12)
            #expect(first.sessionId != 0 && first.responses[0].partitions[0].errorCode == .none)
            try admin.deleteAllAcls()
            let next = FetchRequest {
                $0.sessionId = first.sessionId
                $0.sessionEpoch = 1
            }
            let errors = try anna.call(next, version: 12).responses.flatMap(\.partitions).map(\.errorCode)
            #expect(errors == [.topicAuthorizationFailed])
        }
    }

    /// Sends a CreateTopics request in an Envelope on behalf of `client`, as a forwarding broker does.
    private func forward(_ broker: TestBroker, as sender: String, for client: String) throws -> EnvelopeResponse {
        let request = CreateTopicsRequest {
            $0.validateOnly = true
            $0.topics = [
                CreateTopicsRequest.CreatableTopic {
                    $0.name = "x"
                    $0.numPartitions = 1
                    $0.replicationFactor = 1
                }
            ]
        }
        var frame: [UInt8] = []
        for case .bytes(let slice) in request.frame(version: 7, correlationId: 3, clientId: nil) {
            frame += slice.array
        }
        var writer = ByteWriter(capacity: 64)
        writer.writeInteger(Int16(0))
        DefaultPrincipalData {
            $0.type = "User"
            $0.name = client
        }.write(to: &writer, version: 0)
        let principal = writer.finishSlice()
        let envelope = EnvelopeRequest {
            $0.requestData = ByteSlice(frame).dropFirst(4)
            $0.requestPrincipal = principal
            $0.clientHostAddress = ByteSlice([127, 0, 0, 1])
        }
        return try Peer(port: broker.port, as: sender).call(envelope, version: 0)
    }

    @Test func `forwarding requires ClusterAction, and the original client is authorized too`() throws {
        try withClients([
            AclBinding(
                .allow, principal: AuthorizationDetailTests.anna, operation: .create, type: .cluster,
                name: "kafka-cluster")
        ]) { broker, _, _ in
            let refused = try forward(broker, as: "anna", for: "admin")
            #expect(refused.errorCode == .clusterAuthorizationFailed && refused.responseData == nil)
            for (client, code) in [("anna", ErrorCode.none), ("eve", .topicAuthorizationFailed)] {
                let response = try #require(try forward(broker, as: "admin", for: client).responseData)
                #expect(try readResponse(response, .createTopics, 7).fields.errors == [Int64(code.rawValue)])
            }
        }
    }
}

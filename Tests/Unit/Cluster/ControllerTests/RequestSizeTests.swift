// Tests that a request is rejected entirely if it would write more records than fit in one batch.

import Basics
import Bytes
import Controller
import KafkaProtocol
import Testing

@Suite struct RequestSizeTests {
    private static let maxCount = 10_000

    private var cluster: ReplicatedCluster

    init() throws { cluster = try ReplicatedCluster(brokers: 1) }

    /// Checks that a request at the limit succeeds and that a request with one more change is rejected.
    private func check(_ send: (Int) -> (errors: [ErrorCode], records: Int)) {
        let rejected = send(Self.maxCount + 1)
        let accepted = send(Self.maxCount)
        #expect(Set(rejected.errors) == [.policyViolation] && rejected.records == 0)
        #expect(Set(accepted.errors) == [.none] && accepted.records == Self.maxCount)
    }

    @Test mutating func `too many ACLs are rejected`() {
        var controller = cluster.controller
        check { count in
            let decision = controller.createAcls(
                CreateAclsRequest {
                    $0.creations = (0..<count).map { index in
                        CreateAclsRequest.AclCreation {
                            $0.resourceType = 2
                            $0.resourceName = "t\(index)"
                            $0.resourcePatternType = 3
                            $0.principal = "User:alice"
                            $0.host = "*"
                            $0.operation = 3
                            $0.permissionType = 3
                        }
                    }
                })
            return (decision.response.results.map(\.errorCode), decision.records.count)
        }
    }

    @Test mutating func `too many topic records are rejected`() {
        var controller = cluster.controller
        /// Requests `count` topics, each with the given number of settings.
        func create(_ count: Int, settings: Int) -> ControllerResult<CreateTopicsResponse> {
            let keys = ["cleanup.policy": "delete", "retention.ms": "1", "segment.bytes": "1048576"].sorted {
                $0.key < $1.key
            }
            return controller.createTopics(
                CreateTopicsRequest {
                    $0.topics = (0..<count).map { index in
                        CreateTopicsRequest.CreatableTopic {
                            $0.name = "t\(index)"
                            $0.numPartitions = 1
                            $0.replicationFactor = 1
                            $0.configs = keys.prefix(settings).map { key, value in
                                CreateTopicsRequest.CreatableTopicConfig {
                                    $0.name = key
                                    $0.value = value
                                }
                            }
                        }
                    }
                })
        }
        let accepted = create(Self.maxCount, settings: 1)
        #expect(
            Set(accepted.response.topics.map(\.errorCode)) == [.none] && accepted.records.count == 3 * Self.maxCount)
        let rejected = create(Self.maxCount, settings: 2)
        #expect(Set(rejected.response.topics.map(\.errorCode)) == [.policyViolation] && rejected.records.isEmpty)
        #expect(rejected.response.topics.count == Self.maxCount)
    }

    @Test func `too many SCRAM credentials are rejected`() {
        check { count in
            let decision = cluster.controller.alterScramCredentials(
                AlterUserScramCredentialsRequest {
                    $0.upsertions = (0..<count).map { index in
                        AlterUserScramCredentialsRequest.ScramCredentialUpsertion {
                            $0.name = "u\(index)"
                            $0.mechanism = 1
                            $0.iterations = 4096
                        }
                    }
                }, keys: (0..<count).map { _ in ScramKeys(storedKey: .empty, serverKey: .empty) })
            return (decision.response.results.map(\.errorCode), decision.records.count)
        }
    }

    @Test func `too many configuration changes are rejected`() {
        check { count in
            let resources = (0..<count).map { index in
                let change = ConfigurationChange(key: "consumer.session.timeout.ms", operation: .set, value: "50000")
                return ResourceChange(type: 32, name: "g\(index)", changes: [change], replacesAll: false)
            }
            let decision = cluster.controller.alterConfigurations(resources, validateOnly: false)
            return (decision.response.map(\.code), decision.records.count)
        }
    }
}

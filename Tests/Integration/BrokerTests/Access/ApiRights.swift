// Which rights each API needs, as Apache Kafka has it. `ApiRightsTests` tries every line.

import Acl
import Basics
import Bytes
import KafkaProtocol

/// An operation on a resource.
struct Right {
    var operation: AccessOperation
    var resource: Resource
    /// The error of a request whose client lacks the right.
    var refusal: ErrorCode

    init(_ operation: AccessOperation, _ resource: Resource, _ refusal: ErrorCode) {
        self.operation = operation
        self.resource = resource
        self.refusal = refusal
    }

    static func topic(_ operation: AccessOperation, _ names: Names, _ refusal: ErrorCode = .topicAuthorizationFailed)
        -> Right
    {
        Right(operation, Resource(.topic, name: names.topic), refusal)
    }
    static func group(_ operation: AccessOperation, _ names: Names) -> Right {
        Right(operation, Resource(.group, name: names.group), .groupAuthorizationFailed)
    }
    static func id(_ operation: AccessOperation, _ names: Names) -> Right {
        Right(operation, Resource(.transactionalId, name: names.id), .transactionalIdAuthorizationFailed)
    }
    static func cluster(_ operation: AccessOperation, _ refusal: ErrorCode = .clusterAuthorizationFailed) -> Right {
        Right(operation, .cluster, refusal)
    }
}

/// The names in a request. All have the same length, so that responses about them have it, too.
struct Names {
    let topic: String
    let group: String
    let id: String

    private init(_ word: String) {
        topic = "topic-\(word)"
        group = "group-\(word)"
        id = "id-\(word)"
    }

    /// A topic with a record, a group that has committed an offset for it, and a producer.
    static let known = Names("known")
    /// Nothing has these names.
    static let ghost = Names("ghost")
}

/// A request, and what it needs.
struct ApiRights: Sendable {
    /// How a client without the right learns of that.
    enum Answer: Sendable {
        case error
        /// The response leaves out what has this name.
        case silence(hides: String)
    }

    let key: ApiKey
    /// The listener that the line is for; nil for all that serve the API.
    var listener: ListenerKinds?
    /// Any of these sets is enough, and all rights of a set are necessary.
    let needs: @Sendable (Names) -> [[Right]]
    var answer = Answer.error
    /// The names for a request that is allowed.
    var allowedNames = Names.known
    /// The version to try; nil for the latest.
    var version: Int16?
    let exchange: @Sendable (Peer, Names, _ version: Int16) throws -> ByteSlice

    init<Request: RequestMessage>(
        _ listener: ListenerKinds? = nil, version: Int16? = nil, needs: @escaping @Sendable (Names) -> [[Right]],
        answer: Answer = .error, allowedNames: Names = .known, _ request: @escaping @Sendable (Names) -> Request
    ) {
        key = Request.apiKey
        self.listener = listener
        self.version = version
        self.needs = needs
        self.answer = answer
        self.allowedNames = allowedNames
        exchange = { peer, names, version in try peer.exchange(request(names), version: version) }
    }

    static let all =
        open + records + topics + transactions + groups + shares + streams + configurations + cluster + security + nodes

    // MARK: Everybody

    private static let open = [
        ApiRights(needs: { _ in [] }) { _ in
            ApiVersionsRequest {
                $0.clientSoftwareName = "test"
                $0.clientSoftwareVersion = "1"
            }
        },
        ApiRights(.broker, needs: { _ in [] }) { _ in DescribeClusterRequest() },
        ApiRights(.broker, needs: { _ in [] }) { _ in GetTelemetrySubscriptionsRequest() },
        ApiRights(.broker, needs: { _ in [] }) { _ in PushTelemetryRequest { $0.metrics = .empty } },
        ApiRights(needs: { _ in [] }) { _ in RenewDelegationTokenRequest { $0.hmac = text("x") } },
        ApiRights(needs: { _ in [] }) { _ in ExpireDelegationTokenRequest { $0.hmac = text("x") } },
    ]

    // MARK: Records

    private static func production(_ names: Names, _ id: String? = nil) -> ProduceRequest {
        var request = Peer.production(try? batch(), to: names.topic, acks: 1)
        request.transactionalId = id
        return request
    }

    private static func fetch(_ names: Names, replica: Int32 = -1) -> FetchRequest {
        FetchRequest {
            $0.replicaId = replica
            $0.topics = [
                FetchRequest.FetchTopic {
                    $0.topic = names.topic
                    $0.partitions = [FetchRequest.FetchPartition { $0.partitionMaxBytes = 1000 }]
                }
            ]
        }
    }

    private static let records = [
        ApiRights(version: 12, needs: { [[.topic(.write, $0)]] }) { production($0) },
        ApiRights(version: 12, needs: { [[.id(.write, $0), .topic(.write, $0)]] }) { production($0, $0.id) },
        ApiRights(.broker, version: 12, needs: { [[.topic(.read, $0)]] }) { fetch($0) },
        ApiRights(.broker, version: 12, needs: { _ in [[.cluster(.clusterAction, .topicAuthorizationFailed)]] }) {
            fetch($0, replica: 1)
        },
        ApiRights(.controller, needs: { _ in [[.cluster(.clusterAction)]] }) { _ in FetchRequest() },
        ApiRights(needs: { [[.topic(.describe, $0)]] }) { names in
            ListOffsetsRequest {
                $0.topics = [
                    ListOffsetsRequest.ListOffsetsTopic {
                        $0.name = names.topic
                        $0.partitions = [ListOffsetsRequest.ListOffsetsPartition { $0.timestamp = -1 }]
                    }
                ]
            }
        },
        ApiRights(needs: { [[.topic(.describe, $0)], [.cluster(.clusterAction, .topicAuthorizationFailed)]] }) {
            names in
            OffsetForLeaderEpochRequest {
                $0.topics = [
                    OffsetForLeaderEpochRequest.OffsetForLeaderTopic {
                        $0.topic = names.topic
                        $0.partitions = [OffsetForLeaderEpochRequest.OffsetForLeaderPartition()]
                    }
                ]
            }
        },
        ApiRights(needs: { [[.topic(.delete, $0)]] }) { names in
            DeleteRecordsRequest {
                $0.timeoutMs = 1000
                $0.topics = [
                    DeleteRecordsRequest.DeleteRecordsTopic {
                        $0.name = names.topic
                        $0.partitions = [DeleteRecordsRequest.DeleteRecordsPartition()]
                    }
                ]
            }
        },
        ApiRights(needs: { [[.cluster(.idempotentWrite)], [.topic(.write, $0, .clusterAuthorizationFailed)]] }) { _ in
            InitProducerIdRequest { $0.transactionalId = nil }
        },
        ApiRights(needs: { [[.id(.write, $0)]] }) { names in
            InitProducerIdRequest {
                $0.transactionalId = names.id
                $0.transactionTimeoutMs = 1000
            }
        },
        ApiRights(needs: { [[.topic(.read, $0)]] }) { names in
            DescribeProducersRequest {
                $0.topics = [
                    DescribeProducersRequest.TopicRequest {
                        $0.name = names.topic
                        $0.partitionIndexes = [0]
                    }
                ]
            }
        },
    ]

    // MARK: Topics

    private static let topics = [
        ApiRights(needs: { [[.topic(.describe, $0)]] }) { names in
            MetadataRequest { $0.topics = [MetadataRequest.MetadataRequestTopic { $0.name = names.topic }] }
        },
        ApiRights(needs: { [[.topic(.describe, $0)]] }, answer: .silence(hides: Names.known.topic)) { _ in
            MetadataRequest { $0.topics = nil }
        },
        ApiRights(needs: { [[.topic(.describe, $0)]] }) { names in
            DescribeTopicPartitionsRequest {
                $0.topics = [DescribeTopicPartitionsRequest.TopicRequest { $0.name = names.topic }]
            }
        },
        ApiRights(needs: { [[.topic(.describe, $0)]] }, answer: .silence(hides: Names.known.topic)) { _ in
            DescribeTopicPartitionsRequest()
        },
        ApiRights(needs: { [[.topic(.create, $0)], [.cluster(.create, .topicAuthorizationFailed)]] }) { names in
            CreateTopicsRequest {
                $0.validateOnly = true
                $0.topics = [
                    CreateTopicsRequest.CreatableTopic {
                        $0.name = names.topic
                        $0.numPartitions = 1
                        $0.replicationFactor = 1
                    }
                ]
            }
        },
        ApiRights(
            version: 5, needs: { [[.topic(.delete, $0)], [.cluster(.delete, .topicAuthorizationFailed)]] },
            allowedNames: .ghost
        ) { names in
            DeleteTopicsRequest { $0.topicNames = [names.topic] }
        },
        ApiRights(needs: { [[.topic(.delete, $0)]] }, allowedNames: .ghost) { names in
            DeleteTopicsRequest { $0.topics = [DeleteTopicsRequest.DeleteTopicState { $0.name = names.topic }] }
        },
        ApiRights(needs: { [[.topic(.alter, $0)]] }) { names in
            CreatePartitionsRequest {
                $0.validateOnly = true
                $0.topics = [
                    CreatePartitionsRequest.CreatePartitionsTopic {
                        $0.name = names.topic
                        $0.count = 3
                        $0.assignments = nil
                    }
                ]
            }
        },
        ApiRights(needs: { _ in [[.cluster(.alter)]] }) { names in
            ElectLeadersRequest {
                $0.topicPartitions = [
                    ElectLeadersRequest.TopicPartitions {
                        $0.topic = names.topic
                        $0.partitions = [0]
                    }
                ]
            }
        },
        ApiRights(needs: { _ in [[.cluster(.alter)]] }) { names in
            AlterPartitionReassignmentsRequest {
                $0.topics = [
                    AlterPartitionReassignmentsRequest.ReassignableTopic {
                        $0.name = names.topic
                        $0.partitions = [AlterPartitionReassignmentsRequest.ReassignablePartition()]
                    }
                ]
            }
        },
        ApiRights(needs: { _ in [[.cluster(.describe)]] }) { _ in ListPartitionReassignmentsRequest() },
        ApiRights(needs: { _ in [[.cluster(.alter)]] }) { names in
            AlterReplicaLogDirsRequest {
                $0.dirs = [
                    AlterReplicaLogDirsRequest.AlterReplicaLogDir {
                        $0.path = "/nowhere"
                        $0.topics = [
                            AlterReplicaLogDirsRequest.AlterReplicaLogDirTopic {
                                $0.name = names.topic
                                $0.partitions = [0]
                            }
                        ]
                    }
                ]
            }
        },
        ApiRights(needs: { _ in [[.cluster(.describe)]] }) { _ in DescribeLogDirsRequest { $0.topics = nil } },
    ]
}

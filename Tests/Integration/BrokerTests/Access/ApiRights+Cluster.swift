// The rights of requests for configurations, nodes and security, and of those between nodes.

import Acl
import Basics
import Bytes
import KafkaProtocol

extension ApiRights {
    // MARK: Configurations

    /// The numbers of the resources that have a configuration.
    private static let (topicType, brokerType, loggerType, groupType): (Int8, Int8, Int8, Int8) = (2, 4, 8, 32)

    private static func description(_ type: Int8, _ name: String) -> DescribeConfigsRequest {
        DescribeConfigsRequest {
            $0.resources = [
                DescribeConfigsRequest.DescribeConfigsResource {
                    $0.resourceType = type
                    $0.resourceName = name
                    $0.configurationKeys = nil
                }
            ]
        }
    }

    private static func change(_ type: Int8, _ name: String) -> AlterConfigsRequest {
        AlterConfigsRequest {
            $0.validateOnly = true
            $0.resources = [
                AlterConfigsRequest.AlterConfigsResource {
                    $0.resourceType = type
                    $0.resourceName = name
                }
            ]
        }
    }

    private static func increment(_ type: Int8, _ name: String, deadLetters topic: String? = nil)
        -> IncrementalAlterConfigsRequest
    {
        IncrementalAlterConfigsRequest {
            $0.validateOnly = true
            $0.resources = [
                IncrementalAlterConfigsRequest.AlterConfigsResource {
                    $0.resourceType = type
                    $0.resourceName = name
                    guard let topic else { return }
                    $0.configs = [
                        IncrementalAlterConfigsRequest.AlterableConfig {
                            $0.name = "errors.deadletterqueue.topic.name"
                            $0.value = topic
                        }
                    ]
                }
            ]
        }
    }

    static let configurations = [
        ApiRights(needs: { [[.topic(.describeConfigs, $0)]] }) { description(topicType, $0.topic) },
        ApiRights(needs: { [[.group(.describeConfigs, $0)]] }) { description(groupType, $0.group) },
        ApiRights(needs: { _ in [[.cluster(.describeConfigs)]] }) { _ in description(brokerType, "1") },
        ApiRights(needs: { _ in [[.cluster(.describeConfigs)]] }) { _ in description(loggerType, "1") },
        ApiRights(needs: { [[.topic(.alterConfigs, $0)]] }) { change(topicType, $0.topic) },
        ApiRights(needs: { _ in [[.cluster(.alterConfigs)]] }) { _ in change(brokerType, "1") },
        ApiRights(needs: { [[.topic(.alterConfigs, $0)]] }) { increment(topicType, $0.topic) },
        ApiRights(needs: { [[.group(.alterConfigs, $0)]] }) { increment(groupType, $0.group) },
        // Brokers write dead letters there for whoever rejects a record.
        ApiRights(needs: { [[.group(.alterConfigs, $0), .topic(.write, $0)]] }) {
            increment(groupType, $0.group, deadLetters: $0.topic)
        },
        ApiRights(needs: { _ in [[.cluster(.alterConfigs)]] }) { _ in increment(brokerType, "1") },
        ApiRights(needs: { _ in [[.cluster(.alterConfigs)]] }) { _ in increment(loggerType, "1") },
        ApiRights(needs: { _ in [[.cluster(.describeConfigs)]] }) { _ in ListConfigResourcesRequest() },
        ApiRights(needs: { _ in [[.cluster(.describeConfigs)]] }) { _ in DescribeClientQuotasRequest() },
        ApiRights(needs: { _ in [[.cluster(.alterConfigs)]] }) { _ in
            AlterClientQuotasRequest {
                $0.validateOnly = true
                $0.entries = [
                    AlterClientQuotasRequest.EntryData {
                        $0.entity = [AlterClientQuotasRequest.EntityData { $0.entityType = "user" }]
                    }
                ]
            }
        },
    ]

    // MARK: Nodes

    /// A node that does not exist.
    private static let nobody: Int32 = 99

    static let cluster = [
        ApiRights(.controller, needs: { _ in [[.cluster(.alter)]] }) { _ in
            DescribeClusterRequest { $0.endpointType = 2 }
        },
        ApiRights(needs: { _ in [[.cluster(.describe)]] }) { _ in
            DescribeQuorumRequest {
                let partition = DescribeQuorumRequest.PartitionData()
                $0.topics = [
                    DescribeQuorumRequest.TopicData {
                        $0.topicName = "__cluster_metadata"
                        $0.partitions = [partition]
                    }
                ]
            }
        },
        ApiRights(needs: { _ in [[.cluster(.alter)]] }) { _ in UpdateFeaturesRequest { $0.validateOnly = true } },
        ApiRights(needs: { _ in [[.cluster(.alter)]] }) { _ in UnregisterBrokerRequest { $0.brokerId = nobody } },
        ApiRights(needs: { _ in [[.cluster(.alter)]] }) { _ in UnregisterControllerRequest { $0.controllerId = nobody }
        },
        ApiRights(needs: { _ in [[.cluster(.alter)]] }) { _ in
            AddRaftVoterRequest {
                $0.clusterId = "another"
                $0.voterId = nobody
            }
        },
        ApiRights(needs: { _ in [[.cluster(.alter)]] }) { _ in
            RemoveRaftVoterRequest {
                $0.clusterId = "another"
                $0.voterId = nobody
            }
        },
    ]

    // MARK: Security

    static let security = [
        ApiRights(needs: { _ in [[.cluster(.describe)]] }) { _ in AccessFilter().request },
        ApiRights(needs: { _ in [[.cluster(.alter)]] }) { names in
            CreateAclsRequest {
                $0.creations = [
                    AccessRule(
                        .deny, principal: Principal(user: "eve"), operation: .read, type: .topic, name: names.topic
                    ).creation
                ]
            }
        },
        ApiRights(needs: { _ in [[.cluster(.alter)]] }) { _ in
            DeleteAclsRequest { $0.filters = [AccessFilter(principal: Principal(user: "nobody")).deletion] }
        },
        ApiRights(needs: { _ in [[.cluster(.describe)]] }) { _ in DescribeUserScramCredentialsRequest { $0.users = nil }
        },
        ApiRights(needs: { _ in [[.cluster(.alter)]] }) { _ in
            AlterUserScramCredentialsRequest {
                $0.deletions = [
                    AlterUserScramCredentialsRequest.ScramCredentialDeletion {
                        $0.name = "nobody"
                        $0.mechanism = 1
                    }
                ]
            }
        },
        ApiRights(
            .broker,
            needs: { _ in
                [[Right(.createTokens, Resource(.user, name: "User:carol"), .delegationTokenAuthorizationFailed)]]
            }
        ) { _ in
            CreateDelegationTokenRequest {
                // Whoever has asked for a token sees it, and nobody shall see those of admin.
                $0.ownerPrincipalType = "User"
                $0.ownerPrincipalName = "carol"
                $0.maxLifetimeMs = -1
            }
        },
        ApiRights(
            .broker, needs: { _ in [[Right(.describeTokens, Resource(.user, name: "User:admin"), .none)]] },
            answer: .silence(hides: "admin")
        ) { _ in DescribeDelegationTokenRequest { $0.owners = nil } },
        // A controller has nobody's tokens to show or to make for others but by a broker.
        ApiRights(.controller, needs: { _ in [] }) { _ in CreateDelegationTokenRequest { $0.maxLifetimeMs = -1 } },
        ApiRights(.controller, needs: { _ in [] }) { _ in DescribeDelegationTokenRequest { $0.owners = nil } },
    ]

    // MARK: Between nodes

    private static func node<Request: RequestMessage>(_ request: Request) -> ApiRights {
        ApiRights(.controller, needs: { _ in [[.cluster(.clusterAction)]] }) { _ in request }
    }

    /// Each names another cluster, a node that does not exist, or nothing.
    static let nodes = [
        node(VoteRequest { $0.clusterId = "another" }), node(BeginQuorumEpochRequest { $0.clusterId = "another" }),
        node(EndQuorumEpochRequest { $0.clusterId = "another" }),
        node(FetchSnapshotRequest { $0.clusterId = "another" }),
        node(UpdateRaftVoterRequest { $0.clusterId = "another" }), node(EnvelopeRequest()),
        node(BrokerRegistrationRequest { $0.clusterId = "another" }),
        node(BrokerHeartbeatRequest { $0.brokerId = nobody }),
        node(ControllerRegistrationRequest { $0.controllerId = nobody }),
        node(AllocateProducerIdsRequest { $0.brokerId = nobody }),
        node(AssignReplicasToDirsRequest { $0.brokerId = nobody }),
        node(AlterPartitionRequest { $0.brokerId = nobody }),
    ]
}

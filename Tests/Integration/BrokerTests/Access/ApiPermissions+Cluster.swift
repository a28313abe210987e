// The permissions required by the configuration, cluster, security and inter-node APIs.

import Acl
import Basics
import Bytes
import KafkaProtocol

extension ApiPermissions {
    // MARK: Configurations

    /// Kafka's config resource type codes.
    private static let (topicType, brokerType, loggerType, groupType): (Int8, Int8, Int8, Int8) = (2, 4, 8, 32)

    private static func describeConfigsRequest(_ type: Int8, _ name: String) -> DescribeConfigsRequest {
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

    private static func alterConfigsRequest(_ type: Int8, _ name: String) -> AlterConfigsRequest {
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

    private static func incrementalAlterConfigsRequest(_ type: Int8, _ name: String, deadLetters topic: String? = nil)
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
        ApiPermissions(needs: { [[.topic(.describeConfigs, $0)]] }) { describeConfigsRequest(topicType, $0.topic) },
        ApiPermissions(needs: { [[.group(.describeConfigs, $0)]] }) { describeConfigsRequest(groupType, $0.group) },
        ApiPermissions(needs: { _ in [[.cluster(.describeConfigs)]] }) { _ in describeConfigsRequest(brokerType, "1") },
        ApiPermissions(needs: { _ in [[.cluster(.describeConfigs)]] }) { _ in describeConfigsRequest(loggerType, "1") },
        ApiPermissions(needs: { [[.topic(.alterConfigs, $0)]] }) { alterConfigsRequest(topicType, $0.topic) },
        ApiPermissions(needs: { _ in [[.cluster(.alterConfigs)]] }) { _ in alterConfigsRequest(brokerType, "1") },
        ApiPermissions(needs: { [[.topic(.alterConfigs, $0)]] }) {
            incrementalAlterConfigsRequest(topicType, $0.topic)
        },
        ApiPermissions(needs: { [[.group(.alterConfigs, $0)]] }) {
            incrementalAlterConfigsRequest(groupType, $0.group)
        },
        // Brokers write to the dead-letter topic on behalf of any consumer that rejects a record, so choosing that
        // topic requires the Write permission on it.
        ApiPermissions(needs: { [[.group(.alterConfigs, $0), .topic(.write, $0)]] }) {
            incrementalAlterConfigsRequest(groupType, $0.group, deadLetters: $0.topic)
        },
        ApiPermissions(needs: { _ in [[.cluster(.alterConfigs)]] }) { _ in
            incrementalAlterConfigsRequest(brokerType, "1")
        },
        ApiPermissions(needs: { _ in [[.cluster(.alterConfigs)]] }) { _ in
            incrementalAlterConfigsRequest(loggerType, "1")
        },
        ApiPermissions(needs: { _ in [[.cluster(.describeConfigs)]] }) { _ in ListConfigResourcesRequest() },
        ApiPermissions(needs: { _ in [[.cluster(.describeConfigs)]] }) { _ in DescribeClientQuotasRequest() },
        ApiPermissions(needs: { _ in [[.cluster(.alterConfigs)]] }) { _ in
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

    private static let unknownNodeId: Int32 = 99

    static let cluster = [
        ApiPermissions(.controller, needs: { _ in [[.cluster(.alter)]] }) { _ in
            DescribeClusterRequest { $0.endpointType = 2 }
        },
        ApiPermissions(needs: { _ in [[.cluster(.describe)]] }) { _ in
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
        ApiPermissions(needs: { _ in [[.cluster(.alter)]] }) { _ in UpdateFeaturesRequest { $0.validateOnly = true } },
        ApiPermissions(needs: { _ in [[.cluster(.alter)]] }) { _ in
            UnregisterBrokerRequest { $0.brokerId = unknownNodeId }
        },
        ApiPermissions(needs: { _ in [[.cluster(.alter)]] }) { _ in
            UnregisterControllerRequest { $0.controllerId = unknownNodeId }
        },
        ApiPermissions(needs: { _ in [[.cluster(.alter)]] }) { _ in
            AddRaftVoterRequest {
                $0.clusterId = "another"
                $0.voterId = unknownNodeId
            }
        },
        ApiPermissions(needs: { _ in [[.cluster(.alter)]] }) { _ in
            RemoveRaftVoterRequest {
                $0.clusterId = "another"
                $0.voterId = unknownNodeId
            }
        },
    ]

    // MARK: Security

    static let security = [
        ApiPermissions(needs: { _ in [[.cluster(.describe)]] }) { _ in AclFilter().describeRequest },
        ApiPermissions(needs: { _ in [[.cluster(.alter)]] }) { names in
            CreateAclsRequest {
                $0.creations = [
                    AclBinding(
                        .deny, principal: Principal(user: "eve"), operation: .read, type: .topic, name: names.topic
                    ).creation
                ]
            }
        },
        ApiPermissions(needs: { _ in [[.cluster(.alter)]] }) { _ in
            DeleteAclsRequest { $0.filters = [AclFilter(principal: Principal(user: "nobody")).deleteFilter] }
        },
        ApiPermissions(needs: { _ in [[.cluster(.describe)]] }) { _ in
            DescribeUserScramCredentialsRequest { $0.users = nil }
        },
        ApiPermissions(needs: { _ in [[.cluster(.alter)]] }) { _ in
            AlterUserScramCredentialsRequest {
                $0.deletions = [
                    AlterUserScramCredentialsRequest.ScramCredentialDeletion {
                        $0.name = "nobody"
                        $0.mechanism = 1
                    }
                ]
            }
        },
        ApiPermissions(
            .broker,
            needs: { _ in
                [
                    [
                        RequiredPermission(
                            .createTokens, Resource(.user, name: "User:carol"), .delegationTokenAuthorizationFailed)
                    ]
                ]
            }
        ) { _ in
            CreateDelegationTokenRequest {
                // A token's requester can always describe it. Use another owner so that admin's tokens stay hidden.
                $0.ownerPrincipalType = "User"
                $0.ownerPrincipalName = "carol"
                $0.maxLifetimeMs = -1
            }
        },
        ApiPermissions(
            .broker,
            needs: { _ in [[RequiredPermission(.describeTokens, Resource(.user, name: "User:admin"), .none)]] },
            denial: .omission(hides: "admin")
        ) { _ in DescribeDelegationTokenRequest { $0.owners = nil } },
        // The controller describes other users' tokens, or creates tokens for them, only through a broker.
        ApiPermissions(.controller, needs: { _ in [] }) { _ in CreateDelegationTokenRequest { $0.maxLifetimeMs = -1 } },
        ApiPermissions(.controller, needs: { _ in [] }) { _ in DescribeDelegationTokenRequest { $0.owners = nil } },
    ]

    // MARK: Inter-node APIs

    private static func interNodeRequest<Request: RequestMessage>(_ request: Request) -> ApiPermissions {
        ApiPermissions(.controller, needs: { _ in [[.cluster(.clusterAction)]] }) { _ in request }
    }

    /// Each request is empty or names a different cluster or an unknown node.
    static let interNode = [
        interNodeRequest(VoteRequest { $0.clusterId = "another" }),
        interNodeRequest(BeginQuorumEpochRequest { $0.clusterId = "another" }),
        interNodeRequest(EndQuorumEpochRequest { $0.clusterId = "another" }),
        interNodeRequest(FetchSnapshotRequest { $0.clusterId = "another" }),
        interNodeRequest(UpdateRaftVoterRequest { $0.clusterId = "another" }), interNodeRequest(EnvelopeRequest()),
        interNodeRequest(BrokerRegistrationRequest { $0.clusterId = "another" }),
        interNodeRequest(BrokerHeartbeatRequest { $0.brokerId = unknownNodeId }),
        interNodeRequest(ControllerRegistrationRequest { $0.controllerId = unknownNodeId }),
        interNodeRequest(AllocateProducerIdsRequest { $0.brokerId = unknownNodeId }),
        interNodeRequest(AssignReplicasToDirsRequest { $0.brokerId = unknownNodeId }),
        interNodeRequest(AlterPartitionRequest { $0.brokerId = unknownNodeId }),
    ]
}

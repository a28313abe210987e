// The permissions required by the share group APIs.

import Acl
import Basics
import Bytes
import KafkaProtocol

extension ApiPermissions {
    static let shares =
        shareStates + [
            ApiPermissions(needs: { [[.group(.read, $0), .topic(.describe, $0)]] }) { names in
                ShareGroupHeartbeatRequest {
                    $0.groupId = names.group
                    $0.memberId = "nobody"
                    $0.memberEpoch = 5
                    $0.subscribedTopicNames = [names.topic]
                }
            },
            ApiPermissions(needs: { [[.group(.describe, $0)]] }) { names in
                ShareGroupDescribeRequest { $0.groupIds = [names.group] }
            },
            ApiPermissions(needs: { [[.group(.describe, $0), .topic(.describe, $0)]] }) { names in
                DescribeShareGroupOffsetsRequest {
                    $0.groups = [
                        DescribeShareGroupOffsetsRequest.DescribeShareGroupOffsetsRequestGroup {
                            $0.groupId = names.group
                            $0.topics = [
                                DescribeShareGroupOffsetsRequest.DescribeShareGroupOffsetsRequestTopic {
                                    $0.topicName = names.topic
                                    $0.partitions = [0]
                                }
                            ]
                        }
                    ]
                }
            },
            ApiPermissions(needs: { [[.group(.read, $0), .topic(.read, $0)]] }) { names in
                AlterShareGroupOffsetsRequest {
                    $0.groupId = names.group
                    $0.topics = [
                        AlterShareGroupOffsetsRequest.AlterShareGroupOffsetsRequestTopic {
                            $0.topicName = names.topic
                            $0.partitions = [AlterShareGroupOffsetsRequest.AlterShareGroupOffsetsRequestPartition()]
                        }
                    ]
                }
            },
            ApiPermissions(needs: { [[.group(.delete, $0), .topic(.read, $0)]] }) { names in
                DeleteShareGroupOffsetsRequest {
                    $0.groupId = names.group
                    $0.topics = [
                        DeleteShareGroupOffsetsRequest.DeleteShareGroupOffsetsRequestTopic {
                            $0.topicName = names.topic
                        }
                    ]
                }
            },
        ]

    // MARK: Share state

    /// Only brokers send share state requests. An unauthorized client gets an empty response with no partition results.
    private static func stateRequest<Request: RequestMessage>(
        _ request: @escaping @Sendable (TestResourceNames) -> Request
    ) -> ApiPermissions {
        ApiPermissions(
            needs: { _ in [[.cluster(.clusterAction)]] }, denial: .omission(hides: ErrorCode.notCoordinator.message),
            request)
    }

    private static let shareStates = [
        stateRequest { names in
            InitializeShareGroupStateRequest {
                $0.groupId = names.group
                $0.topics = [
                    InitializeShareGroupStateRequest.InitializeStateData {
                        $0.partitions = [InitializeShareGroupStateRequest.PartitionData()]
                    }
                ]
            }
        },
        stateRequest { names in
            ReadShareGroupStateRequest {
                $0.groupId = names.group
                $0.topics = [
                    ReadShareGroupStateRequest.ReadStateData {
                        $0.partitions = [ReadShareGroupStateRequest.PartitionData()]
                    }
                ]
            }
        },
        stateRequest { names in
            WriteShareGroupStateRequest {
                $0.groupId = names.group
                $0.topics = [
                    WriteShareGroupStateRequest.WriteStateData {
                        $0.partitions = [WriteShareGroupStateRequest.PartitionData()]
                    }
                ]
            }
        },
        stateRequest { names in
            DeleteShareGroupStateRequest {
                $0.groupId = names.group
                $0.topics = [
                    DeleteShareGroupStateRequest.DeleteStateData {
                        $0.partitions = [DeleteShareGroupStateRequest.PartitionData()]
                    }
                ]
            }
        },
        stateRequest { names in
            ReadShareGroupStateSummaryRequest {
                $0.groupId = names.group
                $0.topics = [
                    ReadShareGroupStateSummaryRequest.ReadStateSummaryData {
                        $0.partitions = [ReadShareGroupStateSummaryRequest.PartitionData()]
                    }
                ]
            }
        },
    ]
}

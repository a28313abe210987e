// The rights of requests for share groups.

import Acl
import Basics
import Bytes
import KafkaProtocol

extension ApiRights {
    static let shares =
        shareStates + [
            ApiRights(needs: { [[.group(.read, $0), .topic(.describe, $0)]] }) { names in
                ShareGroupHeartbeatRequest {
                    $0.groupId = names.group
                    $0.memberId = "nobody"
                    $0.memberEpoch = 5
                    $0.subscribedTopicNames = [names.topic]
                }
            },
            ApiRights(needs: { [[.group(.describe, $0)]] }) { names in
                ShareGroupDescribeRequest { $0.groupIds = [names.group] }
            },
            ApiRights(needs: { [[.group(.describe, $0), .topic(.describe, $0)]] }) { names in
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
            ApiRights(needs: { [[.group(.read, $0), .topic(.read, $0)]] }) { names in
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
            ApiRights(needs: { [[.group(.delete, $0), .topic(.read, $0)]] }) { names in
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

    // MARK: States

    /// Only nodes send these. A client without the right gets an empty response, and no result of the partition.
    private static func stateRequest<Request: RequestMessage>(
        _ request: @escaping @Sendable (Names) -> Request
    ) -> ApiRights {
        ApiRights(
            needs: { _ in [[.cluster(.clusterAction)]] }, answer: .silence(hides: ErrorCode.notCoordinator.message),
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

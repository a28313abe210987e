// The permissions required by the consumer group and offset APIs.

import Acl
import Basics
import Bytes
import KafkaProtocol

extension ApiPermissions {
    private static func groupRequest<Request: RequestMessage>(
        _ request: @escaping @Sendable (TestResourceNames) -> Request
    )
        -> ApiPermissions
    {
        ApiPermissions(needs: { [[.group(.read, $0)]] }, request)
    }

    static let groups =
        members + offsets + [
            ApiPermissions(needs: { [[.group(.describe, $0)]] }) { names in
                FindCoordinatorRequest { $0.coordinatorKeys = [names.group] }
            },
            ApiPermissions(version: 3, needs: { [[.group(.describe, $0)]] }) { names in
                FindCoordinatorRequest { $0.key = names.group }
            },
            ApiPermissions(needs: { [[.id(.describe, $0)]] }) { names in
                FindCoordinatorRequest {
                    $0.keyType = 1
                    $0.coordinatorKeys = [names.id]
                }
            },
            ApiPermissions(needs: { [[.group(.describe, $0)]] }) { names in
                DescribeGroupsRequest { $0.groups = [names.group] }
            },
            ApiPermissions(needs: { [[.group(.describe, $0)]] }) { names in
                ConsumerGroupDescribeRequest { $0.groupIds = [names.group] }
            },
            ApiPermissions(
                needs: { [[.group(.describe, $0)], [.cluster(.describe)]] },
                denial: .omission(hides: TestResourceNames.known.group)
            ) { _ in ListGroupsRequest() },
            ApiPermissions(needs: { [[.group(.delete, $0)]] }, allowedNames: .nonexistent) { names in
                DeleteGroupsRequest { $0.groupsNames = [names.group] }
            },
        ]

    private static let members = [
        groupRequest { names in
            JoinGroupRequest {
                $0.groupId = names.group
                $0.sessionTimeoutMs = 6000
                $0.protocolType = "consumer"
                $0.protocols = [JoinGroupRequest.JoinGroupRequestProtocol { $0.name = "range" }]
            }
        },
        groupRequest { names in HeartbeatRequest { $0.groupId = names.group } },
        groupRequest { names in
            LeaveGroupRequest {
                $0.groupId = names.group
                $0.members = [LeaveGroupRequest.MemberIdentity { $0.memberId = "nobody" }]
            }
        },
        groupRequest { names in SyncGroupRequest { $0.groupId = names.group } },
        groupRequest { names in
            ShareFetchRequest {
                $0.groupId = names.group
                $0.memberId = "nobody"
                $0.shareSessionEpoch = 1
            }
        },
        groupRequest { names in
            ShareAcknowledgeRequest {
                $0.groupId = names.group
                $0.memberId = "nobody"
                $0.shareSessionEpoch = 1
            }
        },
        ApiPermissions(needs: { [[.group(.read, $0), .topic(.describe, $0)]] }) { names in
            ConsumerGroupHeartbeatRequest {
                $0.groupId = names.group
                $0.memberId = "nobody"
                $0.memberEpoch = 5
                $0.subscribedTopicNames = [names.topic]
            }
        },
    ]

    static func commit(_ names: TestResourceNames) -> OffsetCommitRequest {
        OffsetCommitRequest {
            $0.groupId = names.group
            $0.topics = [
                OffsetCommitRequest.OffsetCommitRequestTopic {
                    $0.name = names.topic
                    $0.partitions = [OffsetCommitRequest.OffsetCommitRequestPartition { $0.committedOffset = 1 }]
                }
            ]
        }
    }

    private static func fetchOffsets(_ names: TestResourceNames, ofAllTopics: Bool = false) -> OffsetFetchRequest {
        OffsetFetchRequest {
            $0.groups = [
                OffsetFetchRequest.OffsetFetchRequestGroup {
                    $0.groupId = names.group
                    $0.topics =
                        ofAllTopics
                        ? nil
                        : [
                            OffsetFetchRequest.OffsetFetchRequestTopics {
                                $0.name = names.topic
                                $0.partitionIndexes = [0]
                            }
                        ]
                }
            ]
        }
    }

    private static func fetchOffsetsOfOneGroup(_ names: TestResourceNames) -> OffsetFetchRequest {
        OffsetFetchRequest {
            $0.groupId = names.group
            $0.topics = [
                OffsetFetchRequest.OffsetFetchRequestTopic {
                    $0.name = names.topic
                    $0.partitionIndexes = [0]
                }
            ]
        }
    }

    private static let offsets = [
        ApiPermissions(version: 9, needs: { [[.group(.read, $0), .topic(.read, $0)]] }) { commit($0) },
        ApiPermissions(version: 9, needs: { [[.group(.describe, $0), .topic(.describe, $0)]] }) { fetchOffsets($0) },
        ApiPermissions(version: 7, needs: { [[.group(.describe, $0), .topic(.describe, $0)]] }) {
            fetchOffsetsOfOneGroup($0)
        },
        ApiPermissions(
            version: 9, needs: { [[.group(.describe, $0), .topic(.describe, $0)]] },
            denial: .omission(hides: TestResourceNames.known.topic)
        ) { fetchOffsets($0, ofAllTopics: true) },
        ApiPermissions(needs: { [[.group(.delete, $0), .topic(.read, $0)]] }) { names in
            OffsetDeleteRequest {
                $0.groupId = names.group
                $0.topics = [
                    OffsetDeleteRequest.OffsetDeleteRequestTopic {
                        $0.name = names.topic
                        $0.partitions = [OffsetDeleteRequest.OffsetDeleteRequestPartition { $0.partitionIndex = 5 }]
                    }
                ]
            }
        },
    ]
}

// The permissions required by the streams group APIs.

import Acl
import KafkaProtocol

extension ApiPermissions {
    static let streams = [
        ApiPermissions(needs: { [[.group(.read, $0), .topic(.describe, $0)]] }) { names in
            StreamsGroupHeartbeatRequest {
                $0.groupId = names.group
                $0.memberId = "nobody"
                $0.memberEpoch = 5
                $0.topology = .init { $0.subtopologies = [.init { $0.repartitionSinkTopics = [names.topic] }] }
            }
        },
        ApiPermissions(needs: { [[.group(.describe, $0)]] }) { names in
            StreamsGroupDescribeRequest { $0.groupIds = [names.group] }
        },
        ApiPermissions(needs: { [[.group(.read, $0)]] }) { names in
            StreamsGroupTopologyDescriptionUpdateRequest { $0.groupId = names.group }
        },
    ]
}

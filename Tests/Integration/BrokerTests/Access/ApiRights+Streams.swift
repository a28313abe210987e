// The rights of requests for streams groups.

import Acl
import KafkaProtocol

extension ApiRights {
    static let streams = [
        ApiRights(needs: { [[.group(.read, $0), .topic(.describe, $0)]] }) { names in
            StreamsGroupHeartbeatRequest {
                $0.groupId = names.group
                $0.memberId = "nobody"
                $0.memberEpoch = 5
                $0.topology = .init { $0.subtopologies = [.init { $0.repartitionSinkTopics = [names.topic] }] }
            }
        },
        ApiRights(needs: { [[.group(.describe, $0)]] }) { names in
            StreamsGroupDescribeRequest { $0.groupIds = [names.group] }
        },
        ApiRights(needs: { [[.group(.read, $0)]] }) { names in
            StreamsGroupTopologyDescriptionUpdateRequest { $0.groupId = names.group }
        },
    ]
}

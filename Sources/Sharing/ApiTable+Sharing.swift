// The APIs of share groups, and the deletion of groups.

import Monitoring
package import Serving
import WireProtocol

extension ApiTable {
    package static let sharing: [Api] = [
        Api(ShareFetchRequest.self, kind: .fetch, length: .long, ShareFetchHandler.handle),
        Api(ShareAcknowledgeRequest.self, kind: .commit, length: .long, ShareAcknowledgeHandler.handle),
        Api(ShareGroupHeartbeatRequest.self, kind: .group, ShareGroupHeartbeatHandler.handle),
        Api(ShareGroupDescribeRequest.self, ShareGroupDescribeHandler.handle),
        Api(DescribeShareGroupOffsetsRequest.self, DescribeShareOffsetsHandler.handle),
        Api(AlterShareGroupOffsetsRequest.self, AlterShareOffsetsHandler.handle),
        Api(DeleteShareGroupOffsetsRequest.self, DeleteShareOffsetsHandler.handle),
        Api(DeleteGroupsRequest.self, DeleteGroupsHandler.handle),
        Api(InitializeShareGroupStateRequest.self, kind: .node, ShareStateHandler.handle),
        Api(ReadShareGroupStateRequest.self, kind: .node, ShareStateHandler.handle),
        Api(WriteShareGroupStateRequest.self, kind: .node, ShareStateHandler.handle),
        Api(DeleteShareGroupStateRequest.self, kind: .node, ShareStateHandler.handle),
        Api(ReadShareGroupStateSummaryRequest.self, kind: .node, ShareStateHandler.handle),
    ]
}

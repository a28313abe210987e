// DescribeClientQuotas: the quotas as this node knows them. The controller handles changes.

import ClusterImage
import Replicas
import Serving
import WireProtocol

enum DescribeClientQuotasHandler {
    static func handle(_ request: DescribeClientQuotasRequest, _ call: Call) {
        call.answer(call.shard.view.image.quotas.describe(request))
    }
}

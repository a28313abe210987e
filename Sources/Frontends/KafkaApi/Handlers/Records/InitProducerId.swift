// InitProducerId: allocates a producer ID for an idempotent producer (KIP-98), or bumps a transactional producer's
// epoch.

import Basics
import ClusterImage
import CoordinatorRuntime
import KafkaProtocol
import MetadataService
import Transactions

enum InitProducerIdHandler {
    /// Version 6 (KIP-939) is not stable yet.
    static let latestVersion: Int16 = 5
    /// The first version that supports PRODUCER_FENCED.
    private static let firstVersionWithFenced: Int16 = 4

    /// `submitWithProducerId` runs the closure on the transaction coordinator, and runs it again with a newly allocated
    /// producer ID if the coordinator needs one.
    static func handle(_ request: InitProducerIdRequest, call: Call) {
        guard (request.producerId == -1) == (request.producerEpoch == -1) else {
            return reject(.invalidRequest, call: call)
        }
        guard let transactionalId = request.transactionalId else { return respondWithNewId(call) }
        guard !transactionalId.isEmpty else { return reject(.invalidRequest, call: call) }
        // The client may have found this coordinator before a node with an older release joined.
        if let error = call.shard.node.error(without: .transactions) { return reject(error.code, call: call) }
        call.startRemoteTime()
        call.shard.transactions.submitWithProducerId(transactionalId) { coordinator, newProducerId, token, moment in
            coordinator.initProducerId(request, newProducerId: newProducerId, token: token, moment: moment)
        } completion: { outcome in
            var response = outcome.reply(or: InitProducerIdResponse.rejected)
            if call.version < firstVersionWithFenced { response.errorCode = response.errorCode.forOldProducers }
            call.respond(response)
        }
    }

    private static func reject(_ code: ErrorCode, call: Call) { call.respond(InitProducerIdResponse.rejected(code)) }

    private static func respondWithNewId(_ call: Call) {
        call.shard.transactions.producerIds.next { id in
            // Clients retry this error.
            guard let id else { return reject(.coordinatorLoadInProgress, call: call) }
            call.respond(
                InitProducerIdResponse {
                    $0.producerId = id
                    $0.producerEpoch = 0
                })
        }
    }
}

extension ErrorCode {
    /// The equivalent error for clients that predate PRODUCER_FENCED.
    var forOldProducers: ErrorCode { self == .producerFenced ? .invalidProducerEpoch : self }
}

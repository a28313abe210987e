// EndTxn: a producer commits or aborts its transaction at this node's transaction coordinator. Transaction version 2
// bumps the producer epoch after every transaction. When the epoch is exhausted, `submitWithProducerId` allocates a new
// producer ID and runs the request again. Old clients get INVALID_PRODUCER_EPOCH instead of PRODUCER_FENCED.

import CoordinatorRuntime
import KafkaProtocol
import Transactions

enum EndTransactionHandler {
    /// The first API version that uses transaction version 2 (KIP-890).
    private static let firstVersionWithTransactionV2: Int16 = 5
    /// The first version that supports PRODUCER_FENCED.
    private static let firstVersionWithFenced: Int16 = 2

    static func handle(_ request: EndTxnRequest, call: Call) {
        func respond(_ response: EndTxnResponse) {
            var response = response
            if call.version < firstVersionWithFenced { response.errorCode = response.errorCode.forOldProducers }
            call.respond(response)
        }
        guard !request.transactionalId.isEmpty else {
            return respond(EndTxnResponse { $0.errorCode = .invalidRequest })
        }
        let isTransactionV2 = call.version >= firstVersionWithTransactionV2
        call.startRemoteTime()
        call.shard.transactions.submitWithProducerId(request.transactionalId) {
            coordinator, newProducerId, token, moment in
            coordinator.endTransaction(
                request, isTransactionV2: isTransactionV2, newProducerId: newProducerId, token: token, moment: moment)
        } completion: { outcome in
            respond(outcome.reply { code in EndTxnResponse { $0.errorCode = code } })
        }
    }
}

// EndTxn: a producer commits or aborts its transaction.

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
        call.markWaiting()
        call.shard.transactions.submitWithProducerId(request.transactionalId) { core, newProducerId, token, moment in
            core.endTransaction(
                request, isTransactionV2: isTransactionV2, newProducerId: newProducerId, token: token, moment: moment)
        } completion: { outcome in
            respond(outcome.reply { code in EndTxnResponse { $0.errorCode = code } })
        }
    }
}

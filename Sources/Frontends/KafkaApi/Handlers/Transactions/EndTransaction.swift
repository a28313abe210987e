// EndTxn: a producer commits or aborts its transaction.

import CoordinatorRuntime
import KafkaProtocol
import Transactions

enum EndTransactionHandler {
    /// The first version of the newer protocol (KIP-890).
    private static let firstVersionWithNewProtocol: Int16 = 5
    /// The first version whose clients know PRODUCER_FENCED.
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
        let isNewProtocol = call.version >= firstVersionWithNewProtocol
        call.markWaiting()
        call.shard.transactions.submitWithProducerId(request.transactionalId) { core, freshId, token, moment in
            core.endTransaction(request, isNewProtocol: isNewProtocol, freshId: freshId, token: token, moment: moment)
        } completion: { outcome in
            respond(outcome.reply { code in EndTxnResponse { $0.errorCode = code } })
        }
    }
}

// InitProducerId with a transactional id: the producer gets the next epoch, so that no older process with the same id can go on. An open
// transaction of such a process is aborted first.

import Basics
package import Coordination
package import WireProtocol

extension TransactionCoordinator {
    /// Decides an InitProducerId request. `freshId` is a new producer id; nil unless the last reply asked for one.
    package mutating func initProducerId(
        _ request: InitProducerIdRequest, freshId: Int64?, _ token: ReplyToken<TransactionReply<InitProducerIdResponse>>,
        _ moment: Moment
    ) -> TransactionResult {
        var result = TransactionResult()
        initialize(request, freshId: freshId, token, &result, moment)
        return result
    }

    mutating func initialize(
        _ request: InitProducerIdRequest, freshId: Int64?, _ token: ReplyToken<TransactionReply<InitProducerIdResponse>>,
        _ result: inout TransactionResult, _ moment: Moment
    ) {
        func refuse(_ code: ErrorCode) { result.answer(token, .decided(.refused(code))) }
        let id = request.transactionalId ?? ""
        guard !id.isEmpty else { return refuse(.invalidRequest) }
        guard request.transactionTimeoutMs > 0, request.transactionTimeoutMs <= settings.timeoutMaxMs else {
            return refuse(.invalidTransactionTimeout)
        }
        let expected = request.producerId < 0 ? nil : ProducerIdentity(id: request.producerId, epoch: request.producerEpoch)
        let isKnown = transactions[id] != nil
        guard isKnown || transactions.count < TransactionCoordinator.idsMax else { return refuse(.coordinatorNotAvailable) }
        guard isKnown || freshId != nil else { return result.answer(token, .needsProducerId) }
        let known =
            transactions[id]
            ?? Transaction(producerId: freshId ?? -1, epoch: -1, timeoutMs: request.transactionTimeoutMs, at: moment.wallClock)
        guard expected.map(known.mayBe) ?? true else { return refuse(.producerFenced) }
        switch known.state {
        case .prepareCommit, .prepareAbort: wait(.initProducerId(request, token), of: id, moment)
        case .ongoing:
            // A producer with an older epoch must not abort the transaction of its successor.
            guard expected.map(known.isOf) ?? true else { return refuse(.producerFenced) }
            guard abortOpenTransaction(id, known, freshId: freshId, &result, moment) else {
                return result.answer(token, .needsProducerId)
            }
            refuse(.concurrentTransactions)
        case .empty, .completeCommit, .completeAbort:
            let isRepeated = expected.map { $0.epoch != known.epoch && known.epoch >= 0 } ?? false
            guard !isRepeated || expected?.epoch == known.lastEpoch else { return refuse(.producerFenced) }
            let rotates = isKnown && known.isEpochExhausted && !isRepeated
            guard !rotates || freshId != nil else { return result.answer(token, .needsProducerId) }
            let next = known.initialized(
                timeoutMs: request.transactionTimeoutMs, expected: expected?.epoch, freshId: rotates ? freshId : nil,
                moment.wallClock)
            result.answer(
                token,
                .decided(
                    InitProducerIdResponse {
                        $0.producerId = next.producerId
                        $0.producerEpoch = next.epoch
                    }))
            emit(id, next, &result, moment)
        }
    }

    /// Aborts the transaction that began at `start`, after its timeout. The next request of its producer gets an error.
    package mutating func abortOverdue(
        _ id: String, start: Int64, freshId: Int64?, _ token: ReplyToken<TransactionReply<Void>>, _ moment: Moment
    ) -> TransactionResult {
        guard let known = transactions[id], known.state == .ongoing, known.startMs == start else {
            return .answering(token, .decided(()))
        }
        var result = TransactionResult()
        let isAborted = abortOpenTransaction(id, known, freshId: freshId, &result, moment)
        result.answer(token, isAborted ? .decided(()) : .needsProducerId)
        return result
    }

    /// Aborts an open transaction in the next epoch. Returns false if that needs a new producer id, and `freshId` is nil.
    private mutating func abortOpenTransaction(
        _ id: String, _ known: Transaction, freshId: Int64?, _ result: inout TransactionResult, _ moment: Moment
    ) -> Bool {
        let needsId = settings.version >= 2 && known.isEpochExhausted
        guard !needsId || freshId != nil else { return false }
        emit(id, known.fenced(serverVersion: settings.version, freshId: needsId ? freshId : nil, moment.wallClock), &result, moment)
        return true
    }
}

extension Transaction {
    fileprivate func isOf(_ identity: ProducerIdentity) -> Bool { identity.id == producerId && identity.epoch == epoch }

    /// Whether a client with `identity` can be the producer, or was before its id was replaced.
    fileprivate func mayBe(_ identity: ProducerIdentity) -> Bool {
        epoch < 0 || identity.id == producerId || (identity.id == previousProducerId && identity.epoch >= Transaction.epochMax)
    }
}

// InitProducerId with a transactional ID: the producer gets the next epoch, so that no older process with the same ID
// can go on. An open transaction of such a process is aborted first.

import Basics
package import CoordinatorKit
package import KafkaProtocol

extension TransactionCoordinator {
    /// Handles an InitProducerId request. `freshId` is a new producer ID; nil unless the last reply asked for one.
    package mutating func initProducerId(
        _ request: InitProducerIdRequest, freshId: Int64?, token: ReplyToken<TransactionReply<InitProducerIdResponse>>,
        moment: Moment
    ) -> TransactionResult {
        var result = TransactionResult()
        initialize(request, freshId: freshId, token: token, result: &result, moment: moment)
        return result
    }

    mutating func initialize(
        _ request: InitProducerIdRequest, freshId: Int64?, token: ReplyToken<TransactionReply<InitProducerIdResponse>>,
        result: inout TransactionResult, moment: Moment
    ) {
        func refuse(_ code: ErrorCode) { result.respond(token, reply: .decided(.refused(code))) }
        let id = request.transactionalId ?? ""
        guard !id.isEmpty else { return refuse(.invalidRequest) }
        guard request.transactionTimeoutMs > 0, request.transactionTimeoutMs <= settings.timeoutMaxMs else {
            return refuse(.invalidTransactionTimeout)
        }
        let expected =
            request.producerId < 0 ? nil : ProducerIdentity(id: request.producerId, epoch: request.producerEpoch)
        let isKnown = transactions[id] != nil
        guard isKnown || transactions.count < TransactionCoordinator.maxIds else {
            return refuse(.coordinatorNotAvailable)
        }
        guard isKnown || freshId != nil else { return result.respond(token, reply: .needsProducerId) }
        let known =
            transactions[id]
            ?? Transaction(
                producerId: freshId ?? -1, epoch: -1, timeoutMs: request.transactionTimeoutMs, at: moment.wallClock)
        guard expected.map(known.isValidProducer) ?? true else { return refuse(.producerFenced) }
        switch known.state {
        case .prepareCommit, .prepareAbort: wait(.initProducerId(request, token), of: id, moment: moment)
        case .ongoing:
            // A producer with an older epoch must not abort the transaction of its successor.
            guard expected.map(known.isOwnedBy) ?? true else { return refuse(.producerFenced) }
            guard abortOpenTransaction(id, known: known, freshId: freshId, result: &result, moment: moment) else {
                return result.respond(token, reply: .needsProducerId)
            }
            refuse(.concurrentTransactions)
        case .empty, .completeCommit, .completeAbort:
            let isRepeated = expected.map { $0.epoch != known.epoch && known.epoch >= 0 } ?? false
            guard !isRepeated || expected?.epoch == known.lastEpoch else { return refuse(.producerFenced) }
            let rotates = isKnown && known.isEpochExhausted && !isRepeated
            guard !rotates || freshId != nil else { return result.respond(token, reply: .needsProducerId) }
            let next = known.initialized(
                timeoutMs: request.transactionTimeoutMs, expected: expected?.epoch, freshId: rotates ? freshId : nil,
                time: moment.wallClock)
            result.respond(
                token,
                reply: .decided(
                    InitProducerIdResponse {
                        $0.producerId = next.producerId
                        $0.producerEpoch = next.epoch
                    }))
            emit(id, transaction: next, result: &result, moment: moment)
        }
    }

    /// Aborts the transaction that began at `start`, after its timeout. The next request of its producer gets an error.
    package mutating func abortOverdue(
        _ id: String, start: Int64, freshId: Int64?, token: ReplyToken<TransactionReply<Void>>, moment: Moment
    ) -> TransactionResult {
        guard let known = transactions[id], known.state == .ongoing, known.startMs == start else {
            return .responding(token, reply: .decided(()))
        }
        var result = TransactionResult()
        let isAborted = abortOpenTransaction(id, known: known, freshId: freshId, result: &result, moment: moment)
        result.respond(token, reply: isAborted ? .decided(()) : .needsProducerId)
        return result
    }

    /// Aborts an open transaction in the next epoch. Returns false if that needs a new producer ID, and `freshId` is
    /// nil.
    private mutating func abortOpenTransaction(
        _ id: String, known: Transaction, freshId: Int64?, result: inout TransactionResult, moment: Moment
    ) -> Bool {
        let needsId = settings.version >= 2 && known.isEpochExhausted
        guard !needsId || freshId != nil else { return false }
        emit(
            id,
            transaction: known.fenced(
                serverVersion: settings.version, freshId: needsId ? freshId : nil, time: moment.wallClock),
            result: &result, moment: moment)
        return true
    }
}

extension Transaction {
    fileprivate func isOwnedBy(_ identity: ProducerIdentity) -> Bool {
        identity.id == producerId && identity.epoch == epoch
    }

    /// Whether a client with `identity` can be the producer, or was before its ID was replaced.
    fileprivate func isValidProducer(_ identity: ProducerIdentity) -> Bool {
        epoch < 0 || identity.id == producerId
            || (identity.id == previousProducerId && identity.epoch >= Transaction.maxEpoch)
    }
}

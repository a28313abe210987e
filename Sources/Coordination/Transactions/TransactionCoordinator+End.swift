// EndTxn: the producer commits or aborts. The response is sent when the log has the decision; the markers follow.
//
// In the newer protocol (KIP-890) the end of a transaction bumps the epoch, and the response has the identity for the
// next one. So a repeated request comes with the epoch before the current one, and an abort without partitions only
// bumps the epoch.

import Basics
package import CoordinatorKit
package import KafkaProtocol

extension TransactionCoordinator {
    /// Handles an EndTxn request. `freshId` is a new producer ID; nil unless the last reply asked for one.
    package mutating func endTransaction(
        _ request: EndTxnRequest, isNewProtocol: Bool, freshId: Int64?,
        token: ReplyToken<TransactionReply<EndTxnResponse>>,
        moment: Moment
    ) -> TransactionResult {
        func refused(_ code: ErrorCode) -> TransactionResult {
            .responding(token, reply: .decided(EndTxnResponse { $0.errorCode = code }))
        }
        guard !request.transactionalId.isEmpty else { return refused(.invalidRequest) }
        guard let known = transactions[request.transactionalId] else { return refused(.invalidProducerIdMapping) }
        var result = TransactionResult()
        switch isNewProtocol ? known.version2Decision(on: request) : known.legacyDecision(on: request) {
        case .refused(let code): return refused(code)
        case .repeated:
            result.respond(token, reply: .decided(isNewProtocol ? known.response : EndTxnResponse()))
            // In the older protocol the next transaction has the same epoch. If another broker coordinates that one by
            // now, the request may be for it. Then the log rejects this record, and the producer does not get this
            // response.
            if !isNewProtocol { emit(request.transactionalId, transaction: known, result: &result, moment: moment) }
        case .ends:
            let needsId = isNewProtocol && known.isEpochExhausted
            guard !needsId || freshId != nil else { return .responding(token, reply: .needsProducerId) }
            let next = known.ending(
                isCommitted: request.committed, clientVersion: isNewProtocol ? 2 : 0, freshId: needsId ? freshId : nil,
                time: moment.wallClock)
            result.respond(
                token, reply: .decided(isNewProtocol ? next.ended(moment.wallClock).response : EndTxnResponse()))
            emit(request.transactionalId, transaction: next, result: &result, moment: moment)
        }
        return result
    }

    /// All partitions of a transaction have their markers.
    package mutating func markersWritten(_ end: TransactionMarkers, token: ReplyToken<Void>, moment: Moment)
        -> TransactionResult
    {
        var result = TransactionResult()
        result.respond(token, reply: ())
        guard let known = transactions[end.transactionalId], known.state.isEnding, known.producerId == end.producerId,
            known.epoch == end.epoch
        else { return result }
        emit(end.transactionalId, transaction: known.ended(moment.wallClock), result: &result, moment: moment)
        return result
    }
}

extension Transaction {
    fileprivate enum Decision {
        case ends
        /// The request was handled before, and its response was lost.
        case repeated
        case refused(ErrorCode)
    }

    fileprivate var response: EndTxnResponse {
        EndTxnResponse {
            $0.producerId = producerId
            $0.producerEpoch = epoch
        }
    }

    fileprivate func legacyDecision(on request: EndTxnRequest) -> Decision {
        guard request.producerId == producerId else { return .refused(.invalidProducerIdMapping) }
        guard request.producerEpoch == epoch else { return .refused(.producerFenced) }
        return switch state {
        case .ongoing: .ends
        case .completeCommit: request.committed ? .repeated : .refused(.invalidTxnState)
        case .completeAbort: request.committed ? .refused(.invalidTxnState) : .repeated
        case .prepareCommit, .prepareAbort: .refused(.concurrentTransactions)
        case .empty: .refused(.invalidTxnState)
        }
    }

    fileprivate func version2Decision(on request: EndTxnRequest) -> Decision {
        // This check comes first: the producer already has the epoch of its next transaction, and may end that one at
        // once.
        guard !state.isEnding else { return .refused(.concurrentTransactions) }
        let isOfFormerId =
            previousProducerId == request.producerId && request.producerEpoch == Transaction.maxEpoch && epoch == 0
        guard request.producerId == producerId || isOfFormerId else { return .refused(.invalidProducerIdMapping) }
        let isOfFormerEpoch = epoch > 0 && request.producerEpoch == epoch - 1
        let isCurrent = request.producerEpoch == epoch && request.producerId == producerId
        switch state {
        case .ongoing: return isCurrent ? .ends : .refused(.producerFenced)
        case .empty:
            guard isCurrent else { return .refused(.producerFenced) }
            return request.committed ? .refused(.invalidTxnState) : .ends
        case .prepareCommit, .prepareAbort, .completeCommit, .completeAbort:
            guard isOfFormerEpoch || isOfFormerId || isCurrent else { return .refused(.producerFenced) }
            guard isCurrent else {
                if request.committed == (state == .completeCommit) { return .repeated }
                // The coordinator has aborted a transaction that its producer commits (KAFKA-20785).
                return .refused(request.committed ? .producerFenced : .invalidTxnState)
            }
            return request.committed ? .refused(.invalidTxnState) : .ends
        }
    }
}

// ListTransactions and DescribeTransactions (KIP-664): the transactional ids whose coordinators are on this node.

import Basics
import Coordination
import Coordinators
import Groups
import Metadata
import Patterns
import Transactions
import WireProtocol

enum ListTransactionsHandler {
    static func handle(_ request: ListTransactionsRequest, _ call: Call) {
        let pattern = request.transactionalIdPattern.flatMap { $0.isEmpty ? nil : $0 }
        let expression = pattern.flatMap { try? NamePattern($0) }
        guard pattern == nil || expression != nil else {
            return call.answer(ListTransactionsResponse { $0.errorCode = .invalidRegularExpression })
        }
        call.shard.transactions.askAll({ core, token, _ in core.list(token) }) { outcome in
            var response = ListTransactionsResponse()
            response.unknownStateFilters = request.stateFilters.filter { !TransactionState.isKnown($0) }
            var found: [ListedTransaction] = []
            switch outcome {
            case .success(let parts): found = Array(parts.joined())
            case .failure(let error): response.errorCode = error.code
            }
            guard !response.errorCode.isError else { return call.answer(response) }
            let now = call.shard.node.wallClock
            // A coordinator has up to a million ids.
            call.runOnPool({ [found] in request.states(among: found, expression, now) }) { states in
                response.transactionStates = states
                call.answer(response)
            }
        }
    }
}

extension ListTransactionsRequest {
    /// Returns those of `found` that pass all filters, by their ids.
    fileprivate func states(
        among found: [ListedTransaction], _ expression: NamePattern?, _ now: Timestamp
    ) -> [ListTransactionsResponse.TransactionState] {
        let (states, producers) = (Set(stateFilters), Set(producerIdFilters))
        let wanted = found.filter { entry in
            let (age, isTooOld) = now.milliseconds.subtractingReportingOverflow(entry.transaction.startMs)
            return (states.isEmpty || states.contains(entry.transaction.state.name))
                && (producers.isEmpty || producers.contains(entry.transaction.producerId))
                && (durationFilter < 0 || isTooOld || age > durationFilter) && expression?.matches(entry.transactionalId) ?? true
        }
        return wanted.sorted { $0.transactionalId < $1.transactionalId }.map { entry in
            ListTransactionsResponse.TransactionState {
                $0.transactionalId = entry.transactionalId
                $0.producerId = entry.transaction.producerId
                $0.transactionState = entry.transaction.state.name
            }
        }
    }
}

enum DescribeTransactionsHandler {
    private typealias State = DescribeTransactionsResponse.TransactionState

    static func handle(_ request: DescribeTransactionsRequest, _ call: Call) {
        GroupResponseCollector<State>.collect(request.transactionalIds, call) {
            State(refusing: $0, $1)
        } request: { id, add in
            call.shard.transactions.ask(id) { core, token, _ in
                core.describe(id, token)
            } then: { outcome in
                add(outcome.reply { State(refusing: id, $0) })
            }
        } done: { states in
            call.answer(DescribeTransactionsResponse { $0.transactionStates = states })
        }
    }
}

// ListTransactions and DescribeTransactions (KIP-664): the transactional IDs whose coordinators are on this node.

import Basics
import CoordinatorKit
import CoordinatorRuntime
import Groups
import KafkaProtocol
import MetadataService
import Patterns
import Transactions

enum ListTransactionsHandler {
    static func handle(_ request: ListTransactionsRequest, call: Call) {
        let pattern = request.transactionalIdPattern.flatMap { $0.isEmpty ? nil : $0 }
        let regex = pattern.flatMap { try? NamePattern($0) }
        guard pattern == nil || regex != nil else {
            return call.respond(ListTransactionsResponse { $0.errorCode = .invalidRegularExpression })
        }
        call.shard.transactions.submitToAll({ coordinator, token, _ in coordinator.list(token) }) { outcome in
            var response = ListTransactionsResponse()
            response.unknownStateFilters = request.stateFilters.filter { !TransactionState.isKnown($0) }
            var found: [ListedTransaction] = []
            switch outcome {
            case .success(let parts): found = Array(parts.joined())
            case .failure(let error): response.errorCode = error.code
            }
            guard !response.errorCode.isError else { return call.respond(response) }
            let now = call.shard.node.wallClock
            // Filter on the thread pool, because a coordinator can have a million IDs.
            call.runOnPool({ [found] in request.states(among: found, regex: regex, now: now) }) { states in
                response.transactionStates = states
                call.respond(response)
            }
        }
    }
}

extension ListTransactionsRequest {
    /// Returns the transactions that pass all filters, sorted by ID.
    fileprivate func states(
        among found: [ListedTransaction], regex: NamePattern?, now: Timestamp
    ) -> [ListTransactionsResponse.TransactionState] {
        let states = Set(stateFilters)
        let producers = Set(producerIdFilters)
        let matching = found.filter { entry in
            let (age, didOverflow) = now.milliseconds.subtractingReportingOverflow(entry.transaction.startMs)
            return (states.isEmpty || states.contains(entry.transaction.state.name))
                && (producers.isEmpty || producers.contains(entry.transaction.producerId))
                && (durationFilter < 0 || didOverflow || age > durationFilter)
                && regex?.matches(entry.transactionalId) ?? true
        }
        return matching.sorted { $0.transactionalId < $1.transactionalId }.map { entry in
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

    static func handle(_ request: DescribeTransactionsRequest, call: Call) {
        GroupResponseCollector<State>.collect(request.transactionalIds, call: call) {
            State(refusing: $0, $1)
        } request: { id, add in
            call.shard.transactions.submit(id) { coordinator, token, _ in
                coordinator.describe(id, token: token)
            } completion: { outcome in
                add(outcome.reply { State(refusing: id, $0) })
            }
        } completion: { states in
            call.respond(DescribeTransactionsResponse { $0.transactionStates = states })
        }
    }
}

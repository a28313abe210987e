// Fetches the balancer's report, which any Martlet broker obtains from the active controller.

package import Balance
import Basics
package import ClientCore
import KafkaProtocol

extension Admin {
    /// Returns nil if no broker supports the balancer, because all run Apache Kafka or an older release.
    package func describeBalance(completion: @escaping ResultHandler<BalanceReport?>) {
        withMetadata(orFail: completion) {
            describeBalance(at: $0.brokers.map(\.id).sorted()[...], completion: completion)
        }
    }

    /// Tries the brokers in order. `failure` is the last error from an earlier broker, other than lack of support.
    private func describeBalance(
        at brokers: ArraySlice<NodeId>, failure: ClientError? = nil, completion: @escaping ResultHandler<BalanceReport?>
    ) {
        guard let broker = brokers.first else { return completion(failure.map { .failure($0) } ?? .success(nil)) }
        describeConfigs(.balance(broker)) { result in
            switch result {
            case .success(let entries):
                let fields = entries.map {
                    (
                        $0.name,
                        DiagnosticRpc.fields(of: $0.value)
                    )
                }
                guard let report = BalanceReport(fields) else {
                    return describeBalance(at: brokers.dropFirst(), failure: failure, completion: completion)
                }
                completion(.success(report))
            case .failure(let error) where error.isAuthorizationFailure: completion(.failure(error))
            case .failure(.refused(.invalidRequest, _)), .failure(.refused(.unknownServerError, _)):
                describeBalance(at: brokers.dropFirst(), failure: failure, completion: completion)
            case .failure(let error): describeBalance(at: brokers.dropFirst(), failure: error, completion: completion)
            }
        }
    }
}

extension BalanceReport {
    /// The state as a human-readable sentence without a final period.
    package var summary: String {
        switch state {
        case .off: "the balancer is off" + (reason.isEmpty ? "" : ": \(reason)")
        case .paused: "the balancer is paused: \(reason)"
        case .balanced:
            obstacleCount > 0
                ? "the balancer cannot make the required moves" : "no move would improve the balance"
        case .suggesting: "the balancer proposes \(plannedText); nothing moves until martlet.balance is on"
        case .moving: "the balancer is copying \(counted(copies.count, singular: "replica")) and plans \(plannedText)"
        }
    }

    private var plannedText: String {
        let leaders = moves.count { $0.kind == .leader }
        guard !moves.isEmpty else { return "no further moves" }
        return
            "to move \(counted(leaders, singular: "leader")) and \(counted(moves.count - leaders, singular: "replica"))"
            + (isPartial ? " as a first step" : "")
    }
}

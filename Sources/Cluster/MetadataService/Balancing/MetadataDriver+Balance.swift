// Starts and stops the balancer when `martlet.balance` or the active controller changes, and serves its report.

import Authorization
package import Balance
package import Basics
import ClusterImage
package import Controller
import Environment
package import KafkaProtocol

extension MetadataDriver {
    /// Starts, stops or notifies the balancer. Call whenever the image or the active controller changes.
    package func updateBalancer() {
        let isLeading = isActive && !isClosed
        guard isLeading, controller.image.balanceMode(node) != .off else {
            balancer?.close()
            balancer = nil
            if isLeading {
                let records = controller.clearBalanceLedger()
                if !records.isEmpty { append(records) { _ in } }
            }
            return
        }
        if let balancer { balancer.imageChanged() } else { balancer = Balancer(self) }
    }

    /// Passes a broker's load report to the balancer, if this node runs it.
    package func recordLoad(_ load: BalanceLoads.Load, of broker: NodeId) { balancer?.record(load, of: broker) }
}

extension DescribeConfigsResponse.DescribeConfigsResult {
    /// Encodes the balancer's report as the result of a `DiagnosticRpc.balance` query.
    package init(_ report: BalanceReport, name: String) {
        self = DiagnosticRpc.balance.result(name: name, entries: report.entries.map { ($0, DiagnosticRpc.row($1)) })
    }
}

/// A broker forwards DescribeConfigs to the controller only to fetch the balancer's report.
extension DescribeConfigsRequest: ControllerRequest {
    package func handle(on driver: MetadataDriver, by _: Requester, completion: @escaping Completion) {
        guard resources.count <= 1, resources.allSatisfy({ $0.resourceType == DiagnosticRpc.balance.rawValue })
        else {
            return completion(.success(errorResponse(.invalidRequest)))
        }
        let settings = driver.controller.image.balanceSettings(driver.node)
        // Ignore a report that predates a mode change.
        let latestReport = (driver.balancer?.status.report).flatMap { $0.mode == settings.mode ? $0 : nil }
        let report = latestReport ?? BalanceReport(settings, reason: "the controller is computing its first plan")
        completion(.success(Response { $0.results = resources.map { .init(report, name: $0.resourceName) } }))
    }

    package func errorResponse(_ code: ErrorCode) -> Response {
        Response {
            $0.results = resources.map {
                .init($0.resourceType, name: $0.resourceName, code: code, message: code.message)
            }
        }
    }

    package static func errorCodes(in response: Response) -> [ErrorCode] { response.results.map(\.errorCode) }
}

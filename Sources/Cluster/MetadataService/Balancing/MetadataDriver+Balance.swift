// Starts and stops the balancer when `martlet.balance` or the active controller changes, and serves its report.

import Authorization
package import Balance
package import Basics
import ClusterImage
package import Controller
import Environment
package import KafkaProtocol

extension MetadataDriver {
    /// Call it when the image or the active controller has changed.
    package func updateBalance() {
        let isLeading = isActive && !isClosed
        guard isLeading, controller.image.balanceMode(node) != .off else {
            balancer?.close()
            balancer = nil
            if isLeading {
                let records = controller.endBalance()
                if !records.isEmpty { append(records) { _ in } }
            }
            return
        }
        if let balancer { balancer.imageChanged() } else { balancer = Balancer(self) }
    }

    /// Does nothing unless this node runs the balance.
    package func recordLoad(_ load: BalanceLoads.Load, of broker: NodeId) { balancer?.record(load, of: broker) }
}

extension DescribeConfigsResponse.DescribeConfigsResult {
    /// The result for the resource `name` of the type `balanceType`.
    package init(_ report: BalanceReport, name: String) {
        self = DiagnosticRpc.balance.result(name: name, entries: report.entries.map { ($0, DiagnosticRpc.row($1)) })
    }
}

/// A broker forwards this request only for the report of the balance.
extension DescribeConfigsRequest: ControllerRequest {
    package func handle(on driver: MetadataDriver, by _: Requester, completion: @escaping Completion) {
        guard resources.count <= 1, resources.allSatisfy({ $0.resourceType == DiagnosticRpc.balance.rawValue })
        else {
            return completion(.success(errorResponse(.invalidRequest)))
        }
        let settings = driver.controller.image.balanceSettings(driver.node)
        // The last report may be from before a change of the mode.
        let known = (driver.balancer?.status.report).flatMap { $0.mode == settings.mode ? $0 : nil }
        let report = known ?? BalanceReport(settings, reason: "the controller makes its first plan")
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

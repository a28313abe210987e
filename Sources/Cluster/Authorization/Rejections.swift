// Keeps recent authorization denials in memory to help operators find a missing ACL. `AuditLog` writes the persistent
// record.

package import Acl
package import Basics

package struct Rejections: Sendable {
    /// Denials with the same principal, operation and resource are merged into one entry.
    package struct Rejection: Sendable {
        package var principal: Principal
        package var operation: AccessOperation
        package var resource: Resource
        package var host: String
        /// The time of the latest occurrence.
        package var time: Timestamp
        package var count = 1
    }

    private static let maxCount = 100

    /// The newest is the last.
    package private(set) var all: [Rejection] = []

    mutating func add(_ event: AccessEvent, at time: Timestamp) {
        var rejection = Rejection(
            principal: event.principal, operation: event.operation, resource: event.resource, host: event.host,
            time: time)
        let known = all.firstIndex {
            $0.principal == event.principal && $0.operation == event.operation && $0.resource == event.resource
        }
        if let known { rejection.count += all.remove(at: known).count }
        if all.count >= Rejections.maxCount { all.removeFirst() }
        all.append(rejection)
    }
}

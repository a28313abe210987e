// Keeps recent authorization denials in memory to help operators find a missing ACL. `AuditLog` writes the persistent
// record.

package import Acl
package import Basics

package struct RecentDenials: Sendable {
    /// Denials with the same principal, operation and resource are merged into one entry.
    package struct Denial: Sendable {
        package var principal: Principal
        package var operation: AclOperation
        package var resource: Resource
        package var host: String
        /// The time of the latest occurrence.
        package var time: Timestamp
        package var count = 1
    }

    private static let maxCount = 100

    /// Ordered from oldest to newest.
    package private(set) var all: [Denial] = []

    mutating func add(_ event: AccessEvent, at time: Timestamp) {
        var denial = Denial(
            principal: event.principal, operation: event.operation, resource: event.resource, host: event.host,
            time: time)
        let existingIndex = all.firstIndex {
            $0.principal == event.principal && $0.operation == event.operation && $0.resource == event.resource
        }
        if let existingIndex { denial.count += all.remove(at: existingIndex).count }
        if all.count >= RecentDenials.maxCount { all.removeFirst() }
        all.append(denial)
    }
}

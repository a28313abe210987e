// The connection to the coordinator of one group, for the time of a request.

import Basics
import Client

struct GroupLink: Sendable {
    let group: String
    let person: Person
    let coordinator: Confined<CoordinatorClient>

    /// Calls `body` with a connection to the coordinator, which ends with the call.
    static func open<Value>(_ group: String, _ person: Person, _ body: (GroupLink) throws -> Value) throws -> Value {
        guard !group.isEmpty else { throw Problem("The address of this page lacks the name of a group.", status: 404) }
        let link = person.link(to: group)
        defer { link.close() }
        return try body(GroupLink(group: group, person: person, coordinator: link))
    }

    func committed() throws -> [CommittedOffset] {
        try person.ask { $0.fetchOffsets(coordinator.value, partitions: nil, completion: $1) }
    }

    func history() throws(ClientError) -> GroupHistory { try person.ask { $0.groupHistory(coordinator.value, completion: $1) } }

    /// The group with its lag, and its rates since earlier visits.
    func lag() throws(ClientError) -> GroupLagReport {
        var report = try GroupLagReport(coordinator, person)
        person.lagMemory.addRates(to: &report)
        return report
    }
}

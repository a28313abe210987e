// A group with the connection to its coordinator, for the time of a request.

import AdminClient
import Basics
import Client

struct VisitedGroup: Sendable {
    let name: String
    let person: Person
    let coordinator: Confined<CoordinatorClient>

    /// Calls `body` with a connection to the coordinator, which ends with the call.
    static func open<Value>(_ name: String, _ person: Person, _ body: (VisitedGroup) throws -> Value) throws -> Value {
        guard !name.isEmpty else { throw Problem("The address of this page lacks the name of a group.", status: 404) }
        let coordinator = person.coordinator(of: name)
        defer { coordinator.close() }
        return try body(VisitedGroup(name: name, person: person, coordinator: coordinator))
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

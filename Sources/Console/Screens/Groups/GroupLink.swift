// The connection to the coordinator of one group, for the time of a request.

import Basics
import Client

struct GroupLink: Sendable {
    let group: String
    let person: Person
    let link: Confined<CoordinatorClient>

    /// Calls `body` with a connection to the coordinator, which ends with the call.
    static func open<Value>(_ group: String, _ person: Person, _ body: (GroupLink) throws -> Value) throws -> Value {
        guard !group.isEmpty else { throw Problem("The address of this page lacks the name of a group.", status: 404) }
        let link = GroupLink(group, person)
        defer { link.close() }
        return try body(link)
    }

    private init(_ group: String, _ person: Person) {
        self.group = group
        self.person = person
        link = person.call { client, done in done(Confined(CoordinatorClient(client, key: group), to: client.loop)) }
    }

    private func close() {
        let link = link
        link.confinement.post { link.value.close() }
    }

    func ask<Value: Sendable>(
        _ body: @escaping @Sendable (Admin, CoordinatorClient, @escaping ResultHandler<Value>) -> Void
    ) throws(ClientError) -> Value {
        let link = link
        return try person.ask { admin, done in body(admin, link.value, done) }
    }

    func committed() throws -> [CommittedOffset] {
        try ask { admin, link, done in admin.fetchOffsets(link, partitions: nil, completion: done) }
    }

    func history() throws(ClientError) -> GroupHistory {
        try ask { admin, link, done in admin.groupHistory(link, completion: done) }
    }

    /// The group with its lag, and its rates since earlier visits.
    func lag() throws(ClientError) -> GroupLagReport {
        var report = try GroupLagReport(link, person)
        person.lagMemory.addRates(to: &report)
        return report
    }
}

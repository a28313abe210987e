// A group and a connection to its coordinator, scoped to one page request.

import AdminClient
import Basics
import ClientCore

struct ConsoleGroupHandle: Sendable {
    let name: String
    let userSession: UserSession
    let coordinator: Confined<CoordinatorClient>

    /// Calls `body` with a coordinator connection that is closed when `body` returns.
    static func open<Value>(_ name: String, userSession: UserSession, body: (ConsoleGroupHandle) throws -> Value) throws
        -> Value
    {
        guard !name.isEmpty else { throw PageError("The URL is missing a group name.", status: 404) }
        let coordinator = userSession.coordinator(of: name)
        defer { coordinator.close() }
        return try body(ConsoleGroupHandle(name: name, userSession: userSession, coordinator: coordinator))
    }

    func committed() throws -> [CommittedOffset] {
        try userSession.perform { $0.fetchOffsets(coordinator.value, partitions: nil, completion: $1) }
    }

    func history() throws(ClientError) -> GroupHistory {
        try userSession.perform { $0.groupHistory(coordinator.value, completion: $1) }
    }

    /// The group's lag report, with rates computed from earlier page loads.
    func lag() throws(ClientError) -> GroupLagReport {
        var report = try GroupLagReport(coordinator, client: userSession)
        userSession.lagRateTracker.addRates(to: &report)
        return report
    }
}

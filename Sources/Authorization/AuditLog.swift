// Who did what to which resource, allowed or refused: one JSON object a line. Names are quoted, and no line has passwords, tokens or
// the content of requests.

package import Access
package import Basics
package import Environment
import Synchronization
package import WireProtocol

/// The request that asks for a right.
package struct RequestSource: Sendable {
    package var api: ApiKey
    package var correlationId: Int32
    package var clientId: String?
    package var listener: String
}

/// A right that a request has asked for.
package struct AccessEvent: Sendable {
    package var source: RequestSource
    package var principal: Principal
    package var host: String
    package var operation: AccessOperation
    package var resource: Resource
    package var verdict: Verdict
}

/// One line of the audit log, for any protocol.
package struct AuditEntry: Sendable {
    package var principal: Principal
    package var operation: String
    package var resourceType: String
    package var resource: String
    package var isAllowed: Bool
    /// Set for AMQP resources only.
    package var virtualHost: String?
    /// The rule that allowed the operation, or the reason for refusing it.
    package var rule = ""
    package var request = ""
    package var correlationId: Int32 = -1
    package var host = ""
    package var clientId = ""
    package var listener = ""

    package init(principal: Principal, operation: String, resourceType: String, resource: String, isAllowed: Bool) {
        self.principal = principal
        self.operation = operation
        self.resourceType = resourceType
        self.resource = resource
        self.isAllowed = isAllowed
    }

    init(_ event: AccessEvent) {
        self.init(
            principal: event.principal, operation: event.operation.name, resourceType: event.resource.type.name,
            resource: event.resource.name, isAllowed: event.verdict.isAllowed)
        rule = event.verdict.reason
        request = event.source.api.description
        correlationId = event.source.correlationId
        host = event.host
        clientId = event.source.clientId ?? ""
        listener = event.source.listener
    }
}

/// Any thread may call.
package final class AuditLog: Sendable {
    /// Entries with the same subject count as repetitions.
    private struct Subject: Hashable {
        var principal: Principal
        var action: [String]
        var isAllowed: Bool

        init(_ entry: AuditEntry) {
            principal = entry.principal
            isAllowed = entry.isAllowed
            action = [entry.operation, entry.resourceType, entry.resource, entry.host]
            // One AMQP permission covers very different methods: a declare must not hide the delete that follows it.
            if let virtualHost = entry.virtualHost { action += [virtualHost, entry.request] }
        }
    }

    private struct Repeated {
        var since: Instant
        var leftOut = 0
    }

    /// Equal events are written once in this time, with the number of those that were left out.
    private static let interval: Duration = .seconds(10)
    /// Events that are remembered to find equal ones.
    private static let subjectsMax = 10_000

    /// Whether `martlet.audit.log` is set. Otherwise only refusals are recorded.
    package let isConfigured: Bool
    private let clock: any Clock
    private let write: @Sendable (_ line: String) -> Void
    private let seen = Mutex([Subject: Repeated]())

    package init(isConfigured: Bool, clock: any Clock, write: @escaping @Sendable (_ line: String) -> Void) {
        self.isConfigured = isConfigured
        self.clock = clock
        self.write = write
    }

    package func record(_ event: AccessEvent) {
        if isConfigured || !event.verdict.isAllowed { record(AuditEntry(event)) }
    }

    package func record(_ entry: AuditEntry) {
        guard isConfigured || !entry.isAllowed else { return }
        let subject = Subject(entry)
        let now = clock.now
        let leftOut: Int? = seen.withLock { seen in
            if let known = seen[subject], now - known.since < AuditLog.interval {
                seen[subject]?.leftOut += 1
                return nil
            }
            if seen.count >= AuditLog.subjectsMax { seen = seen.filter { now - $0.value.since < AuditLog.interval } }
            // So many different events within seconds are no reason to hold more of them.
            if seen.count >= AuditLog.subjectsMax { seen = [:] }
            return seen.updateValue(Repeated(since: now), forKey: subject)?.leftOut ?? 0
        }
        if let leftOut { write(AuditLog.line(entry, clock.wallClock, leftOut: leftOut)) }
    }

    private static func line(_ entry: AuditEntry, _ time: Timestamp, leftOut: Int) -> String {
        var fields: [(String, String)] = [
            ("time", quoted(TimeExpression.text(time))), ("allowed", "\(entry.isAllowed)"),
            ("principal", quoted("\(entry.principal)")), ("host", quoted(entry.host)), ("operation", quoted(entry.operation)),
            ("resource_type", quoted(entry.resourceType)), ("resource", quoted(entry.resource)), ("rule", quoted(entry.rule)),
            ("request", quoted(entry.request)), ("correlation_id", "\(entry.correlationId)"),
            ("client_id", quoted(entry.clientId)), ("listener", quoted(entry.listener)),
        ]
        if let virtualHost = entry.virtualHost { fields.append(("vhost", quoted(virtualHost))) }
        if leftOut > 0 { fields.append(("left_out", "\(leftOut)")) }
        return "{" + fields.map { "\"\($0.0)\":\($0.1)" }.joined(separator: ",") + "}\n"
    }

    /// `text` as a string of JSON in ASCII, so that no terminal takes any of it for a command.
    private static func quoted(_ text: String) -> String {
        var quoted = "\""
        for unit in text.utf16 {
            switch unit {
            case 0x22, 0x5c: quoted += "\\" + String(UnicodeScalar(UInt8(truncatingIfNeeded: unit)))
            case 0x20..<0x7f: quoted += String(UnicodeScalar(UInt8(truncatingIfNeeded: unit)))
            default:
                let digits = String(unit, radix: 16)
                quoted += "\\u" + String(repeating: "0", count: 4 - digits.count) + digits
            }
        }
        return quoted + "\""
    }
}

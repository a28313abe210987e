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

/// Any thread may call.
package final class AuditLog: Sendable {
    private struct Subject: Hashable {
        var principal: Principal
        var operation: AccessOperation
        var resource: Resource
        var isAllowed: Bool
    }

    private struct Repeated {
        var since: Instant
        var leftOut = 0
    }

    /// Equal events are written once in this time, with the number of those that were left out.
    private static let interval: Duration = .seconds(10)
    /// Events that are remembered to find equal ones.
    private static let subjectsMax = 10_000

    private let clock: any Clock
    private let write: @Sendable (_ line: String, _ isAllowed: Bool) -> Void
    private let seen = Mutex([Subject: Repeated]())

    package init(clock: any Clock, write: @escaping @Sendable (_ line: String, _ isAllowed: Bool) -> Void) {
        self.clock = clock
        self.write = write
    }

    package func record(_ event: AccessEvent) {
        let subject = Subject(
            principal: event.principal, operation: event.operation, resource: event.resource, isAllowed: event.verdict.isAllowed)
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
        if let leftOut { write(AuditLog.line(event, clock.wallClock, leftOut: leftOut), event.verdict.isAllowed) }
    }

    static func line(_ event: AccessEvent, _ time: Timestamp, leftOut: Int) -> String {
        var fields = [
            ("time", quoted(TimeExpression.text(time))), ("allowed", "\(event.verdict.isAllowed)"),
            ("principal", quoted("\(event.principal)")),
            ("host", quoted(event.host)), ("operation", quoted(event.operation.name)),
            ("resource_type", quoted(event.resource.type.name)),
            ("resource", quoted(event.resource.name)), ("rule", quoted(event.verdict.reason)),
            ("request", quoted("\(event.source.api)")),
            ("correlation_id", "\(event.source.correlationId)"), ("client_id", quoted(event.source.clientId ?? "")),
            ("listener", quoted(event.source.listener)),
        ]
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

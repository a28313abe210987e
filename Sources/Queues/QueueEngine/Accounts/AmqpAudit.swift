// Writes the authorization decisions of AMQP connections and the management API to the node's audit log.

import Acl
package import AmqpEncoding
package import Authorization
import Basics
import MetadataService

/// The origin of a request, as recorded in the audit log.
package struct AuditSource: Sendable {
    var host: String
    var listener: String
    package var clientId: String

    package init(host: String, listener: String, clientId: String = "") {
        self.host = host
        self.listener = listener
        self.clientId = clientId
    }
}

/// Writes audit entries for one user and connection. Thread-safe.
package struct AmqpAudit: Sendable {
    package enum Resource {
        case login
        case virtualHost(ShortString)
        case queue(ShortString, in: ShortString)
        case exchange(ShortString, in: ShortString)
        /// A management API path, without the query string.
        case path(String)
    }

    let log: AuditLog
    let user: ShortString
    let source: AuditSource

    package init(log: AuditLog, user: ShortString, source: AuditSource) {
        self.log = log
        self.user = user
        self.source = source
    }

    /// `rule` is the reason for the decision.
    package func record(_ operation: String, resource: Resource, request: String, isAllowed: Bool, rule: String) {
        let (type, name, virtualHost): (String, String, ShortString?) =
            switch resource {
            case .login: ("LISTENER", source.listener, nil)
            case .virtualHost(let name): ("VHOST", name.description, name)
            case .queue(let name, let host): ("QUEUE", name.description, host)
            case .exchange(let name, let host): ("EXCHANGE", name.description, host)
            case .path(let path): ("MANAGEMENT_API", path, nil)
            }
        var entry = AuditEntry(
            principal: Principal(user: user.description), operation: operation, resourceType: type, resource: name,
            isAllowed: isAllowed)
        entry.virtualHost = virtualHost?.description
        entry.rule = rule
        entry.request = request
        entry.host = source.host
        entry.clientId = source.clientId
        entry.listener = source.listener
        log.record(entry)
    }

    /// Without `martlet.audit.log` this records nothing: unauthenticated clients must not be able to flood the node's
    /// log.
    package func recordRefusedLogin(request: String, reason: String) {
        if log.isConfigured { record("LOGIN", resource: .login, request: request, isAllowed: false, rule: reason) }
    }
}

/// The methods that need a permission, by their names in the AMQP specification.
package enum AuditedMethod: String {
    case exchangeDeclare = "exchange.declare"
    case exchangeDelete = "exchange.delete"
    case exchangeBind = "exchange.bind"
    case exchangeUnbind = "exchange.unbind"
    case queueDeclare = "queue.declare"
    case queueBind = "queue.bind"
    case queueUnbind = "queue.unbind"
    case queuePurge = "queue.purge"
    case queueDelete = "queue.delete"
    case basicConsume = "basic.consume"
    case basicPublish = "basic.publish"
    case basicGet = "basic.get"

    /// Whether clients send the method for every message. An allowed use is then audited only until the connection has
    /// cached the permission. Denials are always audited.
    var isPerMessage: Bool { self == .basicPublish || self == .basicGet }
}

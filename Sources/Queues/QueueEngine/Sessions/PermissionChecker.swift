// Checks a connection's permissions on exchanges, queues and routing keys, and writes the decisions to the audit log.
//
// Owner: the connection's event loop.

package import AmqpEncoding
import Basics
import Authorization

package final class PermissionChecker {
    private static let maxCachedPermissions = 1000

    private struct Permission: Hashable {
        let kind: Permissions.Kind
        let subject: Destination
        let method: AuditedMethod
    }

    private let options: SessionOptions
    private let engine: LoopEngine
    /// The granted permissions, valid for one revision.
    private var cache: (revision: Int, permissions: Set<Permission>) = (0, [])

    init(_ options: SessionOptions, engine: LoopEngine) {
        self.options = options
        self.engine = engine
    }

    private var virtualHost: VirtualHost { engine.table.host(options.virtualHost) }

    /// Throws unless the user has the permission. Writes the decision to the audit log, unless it is a cached grant.
    package func require(_ kind: Permissions.Kind, subject: Destination, for method: AuditedMethod) throws(QueueError) {
        let virtualHost = virtualHost
        let granted = virtualHost.permissions[options.user]
        let isAudited = options.audit?.log.isConfigured ?? false
        if granted == nil, options.isTrusted, !isAudited { return }
        if cache.revision != virtualHost.permissionsRevision
            || cache.permissions.count > PermissionChecker.maxCachedPermissions
        {
            cache = (virtualHost.permissionsRevision, [])
        }
        let permission = Permission(kind: kind, subject: subject, method: method)
        guard !cache.permissions.contains(permission) else { return }
        let isAllowed = granted?.allows(kind, name: subject.permissionName) ?? options.isTrusted
        audit(
            permission, isAllowed: isAllowed,
            rule: granted == nil && isAllowed ? "default or super user" : "vhost permissions")
        guard isAllowed else {
            let title = if case .queue = subject { ResourceTitle.queue } else { ResourceTitle.exchange }
            throw QueueError(
                .accessDenied,
                explanation:
                    """
                    \(kind) access to \(title(subject.permissionName, virtualHost.name)) refused for user \
                    '\(options.user)'
                    """
            )
        }
        if method.isPerMessage || !isAudited { cache.permissions.insert(permission) }
    }

    /// Checks RabbitMQ topic permissions: throws unless the user may publish or bind with these routing keys on
    /// exchange `name`.
    package func require(_ kind: Permissions.Kind, keys: [ShortString], of name: ShortString, for method: AuditedMethod)
        throws(QueueError)
    {
        let virtualHost = virtualHost
        guard !virtualHost.topicPermissions.isEmpty,
            let granted = virtualHost.topicPermissions[[options.user, name]],
            let exchange = virtualHost.exchanges[name], exchange.kind == .topic,
            let key = keys.first(where: { !granted.allows(kind, name: $0) })
        else { return }
        audit(
            Permission(kind: kind, subject: .exchange(name), method: method), isAllowed: false,
            rule: "topic permissions")
        throw QueueError(
            .accessDenied,
            explanation: "\(kind) access to topic '\(key)' in \(exchange.title) refused for user '\(options.user)'")
    }

    private func audit(_ permission: Permission, isAllowed: Bool, rule: String) {
        let name = permission.subject.permissionName
        let resource: AmqpAudit.Resource =
            if case .queue = permission.subject { .queue(name, in: virtualHost.name) } else {
                .exchange(name, in: virtualHost.name)
            }
        options.audit?.record(
            "\(permission.kind)".uppercased(), resource: resource, request: permission.method.rawValue,
            isAllowed: isAllowed, rule: rule)
    }
}

extension Destination {
    fileprivate var permissionName: ShortString {
        switch self {
        case .exchange(""): "amq.default"
        case .exchange(let name), .queue(let name): name
        }
    }
}

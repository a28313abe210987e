// An ACL entry, which allows or denies a principal an operation on matching resources. Raw values are Kafka protocol
// codes.

package import Basics

package enum AccessOperation: Int8, CaseIterable, Sendable {
    case all = 2
    case read, write, create, delete, alter, describe, clusterAction, describeConfigs, alterConfigs, idempotentWrite
    case createTokens, describeTokens, twoPhaseCommit

    /// The operations that imply `describe` when allowed.
    static let describing: Set<AccessOperation> = [.read, .write, .delete, .alter]
}

package enum ResourceType: Int8, CaseIterable, Sendable {
    case topic = 2
    case group, cluster, transactionalId, delegationToken, user

    /// The operations that exist for resources of this type.
    package var operations: [AccessOperation] {
        switch self {
        case .topic: [.read, .write, .create, .delete, .alter, .describe, .describeConfigs, .alterConfigs]
        case .group: [.read, .delete, .describe, .describeConfigs, .alterConfigs]
        case .cluster: [.create, .alter, .describe, .clusterAction, .describeConfigs, .alterConfigs, .idempotentWrite]
        case .transactionalId: [.write, .describe, .twoPhaseCommit]
        case .delegationToken: [.describe]
        case .user: [.createTokens, .describeTokens]
        }
    }
}

/// The resource that a request accesses.
package struct Resource: Hashable, Sendable {
    package var type: ResourceType
    package var name: String

    package init(_ type: ResourceType, name: String) {
        self.type = type
        self.name = name
    }

    package static let cluster = Resource(.cluster, name: "kafka-cluster")
}

/// How an ACL matches resource names.
package enum PatternType: Int8, CaseIterable, Sendable {
    /// The name itself; `*` stands for all.
    case literal = 3
    /// All names with this prefix.
    case prefixed = 4
}

package enum Permission: Int8, CaseIterable, Sendable {
    case deny = 2
    case allow = 3
}

package struct AccessRule: Hashable, Sendable {
    package var type: ResourceType
    package var name: String
    package var pattern: PatternType
    /// `User:*` stands for everybody.
    package var principal: Principal
    /// `*`, an address, or a network.
    package var host: String
    package var operation: AccessOperation
    package var permission: Permission
    private let hosts: HostPattern

    package init(
        _ permission: Permission, principal: Principal, operation: AccessOperation, type: ResourceType, name: String,
        pattern: PatternType = .literal, host: String = "*"
    ) {
        self.permission = permission
        self.principal = principal
        self.operation = operation
        self.type = type
        self.name = name
        self.pattern = pattern
        self.host = host
        hosts = HostPattern(host)
    }

    package static let everybody = Principal(user: "*")
    package static let everyName = "*"

    /// Whether the rule is about resources with this name.
    package func covers(_ name: String) -> Bool {
        switch pattern {
        case .literal: self.name == name || self.name == AccessRule.everyName
        case .prefixed: name.utf8.starts(with: self.name.utf8)
        }
    }

    /// Whether this ACL, already matched by resource and principal, applies to the operation. Allowing a change implies
    /// allowing describe; a DENY has no such implication.
    func decides(_ wanted: AccessOperation, from address: HostAddress?) -> Bool {
        guard hosts.contains(address) else { return false }
        guard operation != wanted, operation != .all else { return true }
        guard permission == .allow else { return false }
        return switch wanted {
        case .describe: AccessOperation.describing.contains(operation)
        case .describeConfigs: operation == .alterConfigs
        default: false
        }
    }
}

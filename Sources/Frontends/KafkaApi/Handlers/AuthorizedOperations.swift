// The authorized-operations fields in topic, group and cluster descriptions.

/// Bit sets of all ACL operations that apply to each resource type (KIP-430). A bit's position is the operation's
/// protocol code. Handlers report the full set, and the authorizer then clears the operations that the client may not
/// perform.
package enum AuthorizedOperations {
    /// Read, write, create, delete, alter, describe, describe configs, alter configs.
    package static let topic: Int32 = 1 << 3 | 1 << 4 | 1 << 5 | 1 << 6 | 1 << 7 | 1 << 8 | 1 << 10 | 1 << 11
    /// Read, delete, describe, describe configs, alter configs.
    package static let group: Int32 = 1 << 3 | 1 << 6 | 1 << 8 | 1 << 10 | 1 << 11
    /// Create, alter, describe, cluster action, describe configs, alter configs, idempotent write.
    package static let cluster: Int32 = 1 << 5 | 1 << 7 | 1 << 8 | 1 << 9 | 1 << 10 | 1 << 11 | 1 << 12
}

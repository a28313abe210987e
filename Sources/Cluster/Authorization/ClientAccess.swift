// Authorizes one client's operations against the ACLs and caches the allowed ones. Owned by the client's connection, or
// by a request that a broker forwarded.
//
// Most checks go through `AuthorizableRequest`; some handlers call methods such as `mayFetch` directly. Group
// coordinators, which resolve topics after the request has completed, keep the member's `subject`.

package import Acl
package import Basics
package import ClusterImage
package import KafkaProtocol

package final class ClientAccess {
    private struct CacheKey: Hashable {
        var operation: AclOperation
        var resource: Resource
    }

    /// The cache is cleared when it reaches this size.
    private static let maxCachedGrants = 1000

    package let principal: Principal
    private let host: String
    private let address: HostAddress?
    private let audit: ((AccessEvent) -> Void)?
    /// The request currently being authorized.
    package private(set) var source: RequestSource?
    private var authorizer: Authorizer
    private(set) var image: ClusterImage
    /// The end offset of `image`.
    package private(set) var endOffset: Offset
    /// Whether Metadata requests auto-create missing topics.
    let autoCreatesTopics: Bool
    /// Operations already allowed under the current ACLs.
    private var cachedGrants: Set<CacheKey> = []
    /// The most recent cache hit. Most clients repeat the same operation.
    private var lastAllowed: CacheKey?

    package init(
        _ principal: Principal, host: String, policy: AuthorizerSettings, image: ClusterImage,
        autoCreatesTopics: Bool = false, audit: ((AccessEvent) -> Void)? = nil
    ) {
        self.principal = principal
        self.host = host
        address = HostAddress(host)
        self.audit = audit
        self.image = image
        endOffset = image.endOffset
        self.autoCreatesTopics = autoCreatesTopics
        authorizer = Authorizer(image.acls, policy: policy)
    }

    /// The client's identity, for later checks against newer ACLs.
    package var subject: AccessSubject { AccessSubject(principal, address: address, policy: authorizer.policy) }

    /// Switches to the ACLs of `image`, clearing the cache if they changed.
    package func update(_ image: ClusterImage) {
        guard image.endOffset != endOffset else { return }
        self.image = image
        endOffset = image.endOffset
        guard image.acls.revision != authorizer.rules.revision else { return }
        authorizer.rules = image.acls
        cachedGrants = []
        lastAllowed = nil
    }

    /// Records the current request for auditing. Avoids storing the strings again when they are unchanged, as they
    /// usually are.
    package func begin(_ api: ApiKey, correlationId: Int32, clientId: String?, listener: String) {
        guard source?.clientId == clientId, source?.listener == listener else {
            source = RequestSource(api: api, correlationId: correlationId, clientId: clientId, listener: listener)
            return
        }
        source?.api = api
        source?.correlationId = correlationId
    }

    /// Like `begin`, for a request of another protocol.
    package func begin(_ name: String, correlationId: Int32, clientId: String?, listener: String) {
        source = RequestSource(correlationId: correlationId, clientId: clientId, listener: listener, foreignName: name)
    }

    /// Whether the client may perform `operation`. Denials and uncached grants are audited.
    ///
    /// `isListing` disables auditing, for filtering a list down to visible resources. `hasAlternative` disables
    /// auditing of a denial, because another permission may still allow the request.
    func allows(
        _ operation: AclOperation, resource: Resource, isListing: Bool = false, hasAlternative: Bool = false
    ) -> Bool {
        let key = CacheKey(operation: operation, resource: resource)
        if isCached(key) { return true }
        let decision = authorizer.authorize(principal, from: address, operation: operation, resource: resource)
        if decision.isAllowed, !isListing {
            if cachedGrants.count >= ClientAccess.maxCachedGrants { cachedGrants = [] }
            cachedGrants.insert(key)
        }
        if !isListing, decision.isAllowed || !hasAlternative, let source {
            audit?(
                AccessEvent(
                    source: source, principal: principal, host: host, operation: operation, resource: resource,
                    decision: decision))
        }
        return decision.isAllowed
    }

    /// Whether the operation is cached as allowed under the current ACLs. Not audited.
    @inline(__always)
    func hasCachedGrant(_ operation: AclOperation, type: ResourceType, name: String) -> Bool {
        isCached(CacheKey(operation: operation, resource: Resource(type, name: name)))
    }

    private func isCached(_ key: CacheKey) -> Bool {
        if lastAllowed == key { return true }
        guard cachedGrants.contains(key) else { return false }
        lastAllowed = key
        return true
    }

    func allows(_ operation: AclOperation, type: ResourceType, name: String, isListing: Bool = false) -> Bool {
        allows(operation, resource: Resource(type, name: name), isListing: isListing)
    }

    /// Whether the client may perform `operation` on a topic given by name or ID. An unknown ID is allowed, so the
    /// handler can report it.
    func allows(_ operation: AclOperation, topic name: String?, id: Uuid) -> Bool {
        self.name(of: name, id: id).map { allows(operation, type: .topic, name: $0) } ?? true
    }

    /// Resolves a topic given by name or ID to its name. Returns nil for an unknown ID.
    func name(of name: String?, id: Uuid) -> String? { id == .zero ? name : image.topics[id]?.name }

    /// Whether the client may perform `operation` on at least one resource of the type.
    func allowsAny(_ operation: AclOperation, type: ResourceType) -> Bool {
        authorizer.authorizeByResourceType(principal, from: address, operation: operation, type: type)
    }

    /// Whether the client may describe each of the topics. Not audited.
    package func mayList(sortedTopics names: [String]) -> [Bool] {
        authorizer.authorizeEach(principal, from: address, operation: .describe, type: .topic, sortedNames: names)
    }

    /// The client's authorized operations on the resource, as a bit set of operation codes (KIP-430).
    func authorizedOperations(_ resource: Resource) -> Int32 {
        resource.type.operations.reduce(0) { bits, operation in
            allows(operation, resource: resource, isListing: true) ? bits | 1 << operation.rawValue : bits
        }
    }
}

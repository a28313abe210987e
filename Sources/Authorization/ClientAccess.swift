// What one client may do. The connection of the client has it, or the request that a broker has forwarded.
//
// Handlers ask by `GuardedRequest`, or the questions of ClientAccess+Questions.swift. Groups, which find topics after the request, get the
// `subject` of their member.

package import Access
package import Basics
package import ClusterImage
package import WireProtocol

package final class ClientAccess {
    private struct Question: Hashable {
        var operation: AccessOperation
        var resource: Resource
    }

    /// The connection forgets its answers when it has so many.
    private static let rememberedMax = 1000

    package let principal: Principal
    private let host: String
    private let address: HostAddress?
    private let audit: ((AccessEvent) -> Void)?
    /// The request that asks now.
    package private(set) var source: RequestSource?
    private var authorizer: Authorizer
    private(set) var image: ClusterImage
    /// The end offset of `image`.
    package private(set) var endOffset: Offset
    /// Whether the broker makes a topic that a Metadata request names and that does not exist.
    let createsTopics: Bool
    /// What was allowed before, by the same rules.
    private var allowed: Set<Question> = []
    /// The last of them: most clients ask for the same right again and again.
    private var lastAllowed: Question?

    package init(
        _ principal: Principal, host: String, _ policy: AccessPolicy, _ image: ClusterImage, createsTopics: Bool = false,
        audit: ((AccessEvent) -> Void)? = nil
    ) {
        self.principal = principal
        self.host = host
        address = HostAddress(host)
        self.audit = audit
        self.image = image
        endOffset = image.endOffset
        self.createsTopics = createsTopics
        authorizer = Authorizer(image.accessRules, policy)
    }

    /// The client, for those who decide later and by newer rules.
    package var subject: AccessSubject { AccessSubject(principal, address, authorizer.policy) }

    /// Decides by the rules of `image` from now on.
    package func update(_ image: ClusterImage) {
        guard image.endOffset != endOffset else { return }
        self.image = image
        endOffset = image.endOffset
        guard image.accessRules.revision != authorizer.rules.revision else { return }
        authorizer.rules = image.accessRules
        allowed = []
        lastAllowed = nil
    }

    /// Begins a request. Most have the client id of the last one, whose text is not stored again.
    package func begin(_ api: ApiKey, correlationId: Int32, clientId: String?, listener: String) {
        guard source?.clientId == clientId, source?.listener == listener else {
            source = RequestSource(api: api, correlationId: correlationId, clientId: clientId, listener: listener)
            return
        }
        source?.api = api
        source?.correlationId = correlationId
    }

    /// Whether the client may do `operation`. The audit log gets refusals and the first of equal permissions, but nothing of a
    /// request that lists what the client may see (`isListing`). With `hasAlternative` it gets no refusal: another right may
    /// still allow the request.
    func allows(
        _ operation: AccessOperation, _ resource: Resource, isListing: Bool = false, hasAlternative: Bool = false
    ) -> Bool {
        let question = Question(operation: operation, resource: resource)
        if remembers(question) { return true }
        let verdict = authorizer.decide(principal, from: address, operation, resource)
        if verdict.isAllowed, !isListing {
            if allowed.count >= ClientAccess.rememberedMax { allowed = [] }
            allowed.insert(question)
        }
        if !isListing, verdict.isAllowed || !hasAlternative, let source {
            audit?(
                AccessEvent(
                    source: source, principal: principal, host: host, operation: operation, resource: resource, verdict: verdict))
        }
        return verdict.isAllowed
    }

    /// Whether the client was allowed to do the same before, by the same rules. The audit log gets nothing.
    @inline(__always)
    func hasAllowed(_ operation: AccessOperation, _ type: ResourceType, _ name: String) -> Bool {
        remembers(Question(operation: operation, resource: Resource(type, name)))
    }

    private func remembers(_ question: Question) -> Bool {
        if lastAllowed == question { return true }
        guard allowed.contains(question) else { return false }
        lastAllowed = question
        return true
    }

    func allows(_ operation: AccessOperation, _ type: ResourceType, _ name: String, isListing: Bool = false) -> Bool {
        allows(operation, Resource(type, name), isListing: isListing)
    }

    /// Whether the client may do `operation` to the topic, which a request names by name or by id. Nobody needs a right for an id that no
    /// topic has: the handler says so.
    func allows(_ operation: AccessOperation, topic name: String?, _ id: Uuid) -> Bool {
        self.name(of: name, id).map { allows(operation, .topic, $0) } ?? true
    }

    /// The name of a topic that a request names by name or by id; nil for an unknown id.
    func name(of name: String?, _ id: Uuid) -> String? { id == .zero ? name : image.topics[id]?.name }

    /// Whether the client may do `operation` to at least one resource of the type.
    func allowsAny(_ operation: AccessOperation, _ type: ResourceType) -> Bool {
        authorizer.allowsAny(principal, from: address, operation, type)
    }

    /// The operations that the client may do to the resource, as a bit set of their numbers (KIP-430).
    func operations(_ resource: Resource) -> Int32 {
        resource.type.operations.reduce(0) { bits, operation in
            allows(operation, resource, isListing: true) ? bits | 1 << operation.rawValue : bits
        }
    }
}

// Share sessions (KIP-932). A member names its partitions once, and each later request carries the next session epoch.
// A session ends when the member closes it or disconnects.

package import Basics
package import KafkaProtocol

package struct ShareSession: Sendable {
    /// A compact ID of this member and connection, with which share partitions tag acquired records.
    package let holder: Int32
    /// The connection's node-local ID.
    package let connection: UInt64
    /// The session epoch that the next request must carry.
    fileprivate(set) var epoch: Int32 = 1
    /// In read order.
    package fileprivate(set) var partitions: [TopicIdPartition] = []
}

package struct ShareSessionError: Error, Hashable, Sendable {
    package var code: ErrorCode

    package init(code: ErrorCode) { self.code = code }
}

/// The sessions of one group's members.
package struct ShareSessions: Sendable {
    /// The request epochs that open and close a session.
    package static let openEpoch: Int32 = 0
    package static let closeEpoch: Int32 = -1

    private var sessions: [String: ShareSession] = [:]
    /// The member and connection of each holder ID that may still have acquired records.
    private var holders: [Int32: (member: String, connection: UInt64)] = [:]
    private var lastHolder: Int32 = 0

    package init() {}

    package var count: Int { sessions.count }
    package var isEmpty: Bool { sessions.isEmpty && holders.isEmpty }

    package subscript(member: String) -> ShareSession? { sessions[member] }

    /// Members with sessions.
    package var members: [String] { sessions.keys.sorted() }

    package func member(of holder: Int32) -> String? { holders[holder]?.member }

    /// Returns all of a member's holder IDs. A member may acknowledge records from an earlier session.
    package func holders(of member: String) -> [Int32] { holders.filter { $0.value.member == member }.keys.sorted() }

    /// Opens a session, replacing any earlier one. The holder ID is reused on the same connection. No acquired records
    /// are released.
    package mutating func open(_ member: String, partitions: [TopicIdPartition], connection: UInt64) -> ShareSession {
        let existing = holders(of: member).first { holders[$0]?.connection == connection }
        if existing == nil { lastHolder = lastHolder == .max ? 1 : lastHolder + 1 }
        let holder = existing ?? lastHolder
        holders[holder] = (member, connection)
        var session = ShareSession(holder: holder, connection: connection)
        session.partitions = partitions.unique
        sessions[member] = session
        return session
    }

    /// Validates a request's session epoch, and updates the session's partitions.
    package mutating func advance(
        _ member: String, epoch: Int32, adding added: [TopicIdPartition] = [],
        removing removed: Set<TopicIdPartition> = []
    ) throws(ShareSessionError) -> ShareSession {
        guard var session = sessions[member] else { throw ShareSessionError(code: .shareSessionNotFound) }
        guard epoch == session.epoch else { throw ShareSessionError(code: .invalidShareSessionEpoch) }
        session.epoch = epoch == .max ? 1 : epoch + 1
        if !added.isEmpty || !removed.isEmpty {
            session.partitions = (session.partitions + added).unique.filter { !removed.contains($0) }
        }
        sessions[member] = session
        return session
    }

    /// Moves the partitions that returned records to the end of the read order, for fairness.
    package mutating func rotate(_ member: String, served: Set<TopicIdPartition>) {
        guard let partitions = sessions[member]?.partitions, !served.isEmpty, served.count < partitions.count else {
            return
        }
        sessions[member]?.partitions = partitions.filter { !served.contains($0) } + partitions.filter(served.contains)
    }

    /// Closes a member's session, and returns the holders whose records must be released.
    package mutating func close(_ member: String) throws(ShareSessionError) -> [Int32] {
        guard sessions.removeValue(forKey: member) != nil else { throw ShareSessionError(code: .shareSessionNotFound) }
        let freed = holders(of: member)
        for holder in freed { holders[holder] = nil }
        return freed
    }

    /// Closes a connection's sessions, and returns the holders whose records must be released. A member that has
    /// reconnected keeps its new session.
    package mutating func endConnection(_ connection: UInt64) -> [Int32] {
        let freed = holders.filter { $0.value.connection == connection }.keys.sorted()
        for holder in freed { holders[holder] = nil }
        for (member, session) in sessions where session.connection == connection { sessions[member] = nil }
        return freed
    }
}

extension [TopicIdPartition] {
    /// The elements without duplicates, in order.
    fileprivate var unique: [TopicIdPartition] {
        var existing: Set<TopicIdPartition> = []
        return filter { existing.insert($0).inserted }
    }
}

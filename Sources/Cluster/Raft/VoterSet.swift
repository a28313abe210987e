// The quorum's voter set (KIP-853), including each voter's endpoints, and its history.
//
// A voter set takes effect when its record is appended, even before it commits. Truncating the record restores the
// previous set.

package import Basics

/// A voter: a replica that takes part in elections and commits.
package struct Voter: Hashable, Sendable {
    package struct Endpoint: Hashable, Sendable {
        package var name: String
        package var host: String
        package var port: UInt16

        package init(name: String, host: String, port: UInt16) {
            self.name = name
            self.host = host
            self.port = port
        }
    }

    package var key: ReplicaKey
    package var endpoints: [Endpoint]
    /// The kraft.version levels that the voter supports.
    package var versions: ClosedRange<Int16>

    package init(key: ReplicaKey, endpoints: [Endpoint] = [], versions: ClosedRange<Int16> = 0...1) {
        self.key = key
        self.endpoints = endpoints
        self.versions = versions
    }
}

/// All voters, sorted by id.
package struct VoterSet: Hashable, Sendable {
    package private(set) var voters: [Voter]

    package init(_ voters: [Voter] = []) { self.voters = voters.sorted { $0.key < $1.key } }

    package subscript(id: NodeId) -> Voter? { voters.first { $0.key.id == id } }

    package func contains(_ key: ReplicaKey) -> Bool { voters.contains { $0.key.matches(key) } }

    /// Whether `count` voters are more than half.
    func isMajority(_ count: Int) -> Bool { count > voters.count / 2 }

    func adding(_ voter: Voter) -> VoterSet { VoterSet(voters + [voter]) }
    func removing(_ key: ReplicaKey) -> VoterSet { VoterSet(voters.filter { $0.key != key }) }
    func updating(_ voter: Voter) -> VoterSet { VoterSet(voters.map { $0.key == voter.key ? voter : $0 }) }

    /// Whether a voter has exactly this id and directory id.
    func containsExactly(_ key: ReplicaKey) -> Bool { voters.contains { $0.key == key } }

    /// Whether the voters can change: their directory ids are known (KIP-853).
    package var isDynamic: Bool { !voters.isEmpty && voters.allSatisfy { $0.key.directory != .zero } }
}

/// The voter sets in the log, each with the offset of its record.
package struct VoterHistory: Hashable, Sendable {
    private struct Entry: Hashable, Sendable {
        var offset: Offset
        var voters: VoterSet
    }

    private var entries: [Entry]

    /// `voters` is the set in effect before the log start offset, from the configuration or a snapshot.
    package init(_ voters: VoterSet) { entries = [Entry(offset: .none, voters: voters)] }

    package var latest: VoterSet { entries[entries.count - 1].voters }
    /// The offset of the latest VotersRecord; `none` if the current set does not come from the log.
    package var latestOffset: Offset { entries[entries.count - 1].offset }

    /// The voter set in effect for a log that ends at `end`.
    package func voters(below end: Offset) -> VoterSet { (entries.last { $0.offset < end } ?? entries[0]).voters }

    /// Whether `key` is a voter now, or may be again if records at or above `committed` are lost.
    func mayVote(_ key: ReplicaKey, committed: Offset) -> Bool {
        for entry in entries.reversed() {
            if entry.voters.contains(key) { return true }
            if entry.offset < committed { return false }
        }
        return false
    }

    package mutating func append(_ voters: VoterSet, at offset: Offset) {
        entries.append(Entry(offset: offset, voters: voters))
    }

    /// Discards the voter sets at or above `end`.
    mutating func truncate(to end: Offset) {
        while entries.count > 1, latestOffset >= end { entries.removeLast() }
    }

    /// Discards the voter sets that were superseded below the committed `offset`.
    mutating func trim(below offset: Offset) {
        while entries.count > 1, entries[1].offset < offset { entries.removeFirst() }
    }
}

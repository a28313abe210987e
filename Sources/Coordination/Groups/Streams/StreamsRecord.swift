// The records of streams groups in `__consumer_offsets`, in Kafka's format.

import Bytes
package import KafkaProtocol
import Records

/// A record of a streams group. A nil value is a tombstone.
package enum StreamsRecord: Equatable, Sendable {
    case group(StreamsGroupMetadataValue?)
    case topology(StreamsGroupTopologyValue?)
    case target(StreamsGroupTargetAssignmentMetadataValue?)
    case member(String, StreamsGroupMemberMetadataValue?)
    case memberTarget(String, StreamsGroupTargetAssignmentMemberValue?)
    case memberCurrent(String, StreamsGroupCurrentMemberAssignmentValue?)

    var isTombstone: Bool {
        switch self {
        case .group(nil), .topology(nil), .target(nil), .member(_, nil), .memberTarget(_, nil), .memberCurrent(_, nil):
            true
        default: false
        }
    }

    /// The encoded record of the group `groupId`.
    func plain(_ groupId: String) -> PlainRecord {
        switch self {
        case .group(let value):
            GroupRecord.plain(StreamsGroupMetadataKey { $0.groupId = groupId }, value: value, version: 0)
        case .topology(let value):
            GroupRecord.plain(StreamsGroupTopologyKey { $0.groupId = groupId }, value: value, version: 0)
        case .target(let value):
            GroupRecord.plain(
                StreamsGroupTargetAssignmentMetadataKey { $0.groupId = groupId }, value: value, version: 0)
        case .member(let id, let value):
            GroupRecord.plain(StreamsGroupMemberMetadataKey(groupId, memberId: id), value: value, version: 0)
        case .memberTarget(let id, let value):
            GroupRecord.plain(StreamsGroupTargetAssignmentMemberKey(groupId, memberId: id), value: value, version: 0)
        case .memberCurrent(let id, let value):
            GroupRecord.plain(StreamsGroupCurrentMemberAssignmentKey(groupId, memberId: id), value: value, version: 0)
        }
    }
}

extension StreamsGroupMemberMetadataKey: MemberRecordKey {}
extension StreamsGroupTargetAssignmentMemberKey: MemberRecordKey {}
extension StreamsGroupCurrentMemberAssignmentKey: MemberRecordKey {}

extension GroupRecord {
    /// Returns nil for a record of another kind of group.
    static func streamsRecord(_ key: ByteSlice, value: ByteSlice?) throws(DecodeError) -> GroupRecord? {
        switch try RecordKey.type(of: key) {
        case StreamsGroupMetadataKey.recordType:
            return .streams(try StreamsGroupMetadataKey(decodingKey: key).groupId, .group(try decode(value)))
        case StreamsGroupTopologyKey.recordType:
            return .streams(try StreamsGroupTopologyKey(decodingKey: key).groupId, .topology(try decode(value)))
        case StreamsGroupTargetAssignmentMetadataKey.recordType:
            return .streams(
                try StreamsGroupTargetAssignmentMetadataKey(decodingKey: key).groupId, .target(try decode(value)))
        case StreamsGroupMemberMetadataKey.recordType:
            let key = try StreamsGroupMemberMetadataKey(decodingKey: key)
            return .streams(key.groupId, .member(key.memberId, try decode(value)))
        case StreamsGroupTargetAssignmentMemberKey.recordType:
            let key = try StreamsGroupTargetAssignmentMemberKey(decodingKey: key)
            return .streams(key.groupId, .memberTarget(key.memberId, try decode(value)))
        case StreamsGroupCurrentMemberAssignmentKey.recordType:
            let key = try StreamsGroupCurrentMemberAssignmentKey(decodingKey: key)
            return .streams(key.groupId, .memberCurrent(key.memberId, try decode(value)))
        default: return nil
        }
    }
}

// Compares streams groups with recordings of Kafka 4.4: its responses to Kafka Streams applications and the records
// that it wrote.

import Basics
import Bytes
import CoordinatorKit
import Foundation
import Groups
import KafkaProtocol
import Records
import Testing

@Suite struct GoldenStreamsTests {
    @Test func `every recorded frame re-encodes to the same bytes`() throws {
        func check<Request: RequestMessage>(_ type: Request.Type, _ exchange: RecordedStreams.Exchange) throws {
            let version = try exchange.header.requestApiVersion
            let (request, response) = try exchange.decoded(type)
            for (message, frame) in [(request as any WireStruct, exchange.request), (response, exchange.response)] {
                var writer = ByteWriter(capacity: frame.count)
                message.write(to: &writer, version: version)
                let body = writer.finishSlice().array
                #expect(Array(frame.suffix(body.count)) == body, "\(exchange.name)")
            }
        }
        let exchanges = try RecordedStreams.exchanges
        #expect(exchanges.count == 518)
        for exchange in exchanges {
            if let key = try exchange.header.apiKey, key != .offsetDelete { try check(key.requestType, exchange) }
        }
    }

    @Test func `replayed requests produce Kafka's responses and records`() throws {
        let replay = try StreamsReplay()
        for text in replay.unexplained { Issue.record("\(text)") }
        #expect(replay.count == 497)
        for kind in StreamsDifference.allCases { #expect(replay.differences[kind] ?? [] == kind.exchanges, "\(kind)") }

        let actual = Self.byGroup(replay.coordinator.log)
        let recorded = Self.byGroup(try RecordedStreams.log.map { try $0.record })
        // The recorded log ends before the last two scenarios, and the traffic of the group "late" was not saved.
        let groups = recorded.keys.filter { $0 != "late" }.sorted()
        #expect(groups.count == 25)
        for group in groups {
            var ours = actual[group] ?? []
            let theirs = recorded[group] ?? []
            // The join writes the first four records.
            if StreamsDifference.earlyTargets.contains(group) { ours.removeSubrange(4..<6) }
            // These groups still had members at the end of the recorded log.
            #expect(["half", "away2"].contains(group) || ours.count == theirs.count, "\(group)")
            #expect(ours.count >= theirs.count, "\(group)")
            // The sessions of this group's last two members expired simultaneously after a restart, so either may be
            // removed first.
            if group == "alive" { ours = Array(ours.prefix { $0 != .memberCurrent("b", nil) }) }
            if let (one, other) = zip(ours, theirs).first(where: { $0 != $1 }) {
                Issue.record("\(group): \(describeDifference(one, other))")
            }
        }
    }

    /// The records of each streams group, ignoring wall-clock times, topology description plug-in output and hash table
    /// order.
    private static func byGroup(_ log: [GroupRecord]) -> [String: [StreamsRecord]] {
        var groups: [String: [StreamsRecord]] = [:]
        var epochs: [String: Int32] = [:]
        for case .streams(let group, var record) in log {
            switch record {
            case .group(var value?):
                guard epochs.updateValue(value.epoch, forKey: group) != value.epoch else { continue }
                value.storedDescriptionTopologyEpoch = -1
                // This group's internal topics had been deleted by the time the topic IDs were recorded.
                if group == "counts" { value.metadataHash = 0 }
                record = .group(value)
            case .target(var value?):
                value.assignmentTimestamp = min(value.assignmentTimestamp, 1)
                record = .target(value)
            default: break
            }
            var records = groups[group, default: []]
            var position = records.count
            while case .memberTarget(let member, .some) = record, position > 0,
                case .memberTarget(let previous, .some) = records[position - 1],
                previous > member
            { position -= 1 }
            records.insert(record, at: position)
            groups[group] = records
        }
        return groups
    }

    @Test func `Kafka's records round-trip`() throws {
        var count = 0
        for line in try RecordedStreams.log {
            let record = try line.record
            guard case .streams = record else { continue }
            count += 1
            #expect(record.plain == PlainRecord(key: line.key.map { Array($0) }, value: line.value.map { Array($0) }))
        }
        #expect(count > 500)
    }

    @Test(arguments: [false, true]) func `a rebalance started by Kafka resumes, even after compaction`(
        isCompacted: Bool
    ) throws {
        let previous = TestCoordinator(topics: [])
        let description = try RecordedStreams.description
        for (name, topic) in description.topics { previous.createTopic(name, topic.partitions, id: Uuid(topic.id)) }
        let lines = try RecordedStreams.log
        let last = Dictionary(lines.enumerated().map { ($1.key, $0) }) { _, later in later }
        previous.log = try lines.enumerated().filter { !isCompacted || last[$1.key] == $0 && $1.value != nil }.map {
            try $1.record
        }
        let coordinator = previous.reloaded()
        let listed: ListGroupsResponse = try coordinator.perform {
            $0.listGroups(ListGroupsRequest(), token: $1, moment: $2)
        }
        #expect(
            listed.groups.map { [$0.groupId, $0.groupType, $0.groupState] }
                == description.groups.map { [$0.groupId, $0.groupType, $0.groupState] })

        func heartbeat(_ member: String, _ epoch: Int32, owned: Tasks? = nil) throws -> String {
            var request = Heartbeat(member, epoch, owned: owned)
            request.groupId = "half"
            let response = try coordinator.send(request, by: coordinator.client(1, "crafted")).response
            return "\(response.errorCode.rawValue) \(response.memberEpoch) \(response.tasks?.text ?? "-")"
        }
        // The topic metadata hash matches Kafka's, so the epoch does not change. The empty assignment is resent.
        #expect(try heartbeat("c", 5) == "0 5 nothing")
        #expect(
            try heartbeat("a", 3, owned: [TaskId("0", partition: 0): .active, TaskId("1", partition: 0): .active])
                == "0 5 0_0 1_0")
        #expect(try heartbeat("b", 4) == "0 5 0_2 1_2")
        #expect(try heartbeat("c", 5) == "0 5 0_1 1_1")
        #expect(try coordinator.describeStreams("half").groupState == "Stable")
        coordinator.advance(.seconds(46))
        #expect(try coordinator.describeStreams("away2").groupState == "Empty")
    }
}

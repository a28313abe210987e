// What the bucket has of a cluster, read through one of its brokers.

import Basics
import Bytes
import Client
import CommandKit
import Configuration
import Log
import WireProtocol

/// The description of a topic.
struct SavedTopic {
    /// The id of its objects; nil for a topic that has kept nothing in the bucket.
    let id: Uuid?
    let name: String
    let partitionCount: Int32
    let replicaCount: Int
    let settings: [(name: String, value: String)]
    let deleted: Timestamp?

    init?(_ value: JsonValue, id: Uuid? = nil) {
        guard let name = value["name"]?.text, let count = value["partitions"]?.integer, count > 0 else { return nil }
        (self.id, self.name, partitionCount) = (id, name, Int32(clamping: count))
        (replicaCount, settings) = (Int(value["replicas"]?.integer ?? 1), value["settings"]?.texts ?? [])
        deleted = value["deleted"]?.integer.map { Timestamp(milliseconds: $0) }
    }
}

/// What the objects of a topic have.
struct SavedRecords {
    /// Only of partitions with objects.
    var offsets: [Int32: Range<Offset>] = [:]
    var byteCount = 0
    var newest = Timestamp.none
    var lastEpoch = LeaderEpoch(0)

    var count: Int64 { offsets.values.reduce(0) { $0 + ($1.upperBound - $1.lowerBound) } }
}

struct SavedCluster {
    let session: Session

    private func entries(_ request: String) throws -> [ConfigEntry] {
        let result: Result<[ConfigEntry], ClientError> = session.result { $0.describeConfigs(.bucket(request), completion: $1) }
        switch result {
        case .failure(.refused(.invalidRequest, _)), .failure(.refused(.unknownServerError, _)):
            throw Failure("the broker knows no bucket: it runs Apache Kafka or an older release of Martlet")
        case .failure(.refused(.resourceNotFound, _)): return []
        default: return try session.value(result)
        }
    }

    /// The names below `folder`, without it.
    func list(_ folder: String) throws -> [(name: Substring, size: Int)] {
        var (found, after) = ([(name: Substring, size: Int)](), "")
        while true {
            let page = try entries("list \(folder) \(after)")
            let objects = page.filter { $0.name.hasPrefix(folder) }
            found += objects.map { ($0.name.dropFirst(folder.count), Int($0.value ?? "") ?? 0) }
            guard objects.count < page.count, let last = objects.map(\.name).max(), last > after else { return found }
            after = last
        }
    }

    /// Nil if there is no such object.
    func text(_ name: String) throws -> String? {
        let pieces = try entries("get \(name)").compactMap(\.value)
        return pieces.isEmpty ? nil : pieces.joined()
    }

    func json(_ name: String) throws -> JsonValue? {
        guard let text = try text(name) else { return nil }
        do throws(JsonError) {
            return try JsonReader.read(ByteSlice(Array(text.utf8)))
        } catch {
            throw Failure("the object \(name) is damaged: \(error); delete it, or put its former version back")
        }
    }

    /// The ids of all clusters in the bucket.
    func clusterIds() throws -> [String] {
        try entries("clusters").filter { $0.name.hasSuffix("/") }.map { String($0.name.dropLast()) }
    }

    /// The topics with objects, by name; of namesakes the one that was deleted last comes last, and one that never was behind it.
    func topics() throws -> [SavedTopic] {
        try list("topics/").compactMap { entry in
            try Uuid(String(entry.name)).flatMap { id in try json("topics/\(id)").flatMap { SavedTopic($0, id: id) } }
        }.sorted { ($0.name, $0.deleted?.milliseconds ?? .max) < ($1.name, $1.deleted?.milliseconds ?? .max) }
    }

    /// A broker goes on behind the last object of the latest leader.
    func records(of id: Uuid) throws -> SavedRecords {
        var (records, starts, lasts) = (SavedRecords(), [Int32: Offset](), [Int32: ObjectName]())
        for (path, size) in try list("log/\(id)/") {
            let parts = path.split(separator: "/")
            guard parts.count == 2, let index = Int32(parts[0]) else { continue }
            // Marks come behind the objects of their partition. One above the objects of a later leader is of another history.
            if let mark = StartMark(parts[1]), lasts[index].map({ $0.epoch <= mark.epoch || $0.end >= mark.offset }) ?? true {
                starts[index] = max(starts[index] ?? mark.offset, mark.offset)
                records.lastEpoch = max(records.lastEpoch, mark.epoch)
            }
            guard let name = ObjectName(parts[1]) else { continue }
            starts[index] = starts[index] ?? name.base
            if lasts[index].map({ ($0.epoch, $0.end) < (name.epoch, name.end) }) ?? true { lasts[index] = name }
            (records.byteCount, records.newest) = (records.byteCount + size, max(records.newest, name.time))
            records.lastEpoch = max(records.lastEpoch, name.epoch)
        }
        for (index, start) in starts { records.offsets[index] = start..<max(start, lasts[index]?.end ?? start) }
        return records
    }

    /// The offsets of consumer groups, or of share groups, by group.
    func offsets(ofShareGroups: Bool) throws -> [String: [(TopicPartition, Offset)]] {
        var found: [String: [(TopicPartition, Offset)]] = [:]
        for entry in try list("offsets/") where entry.name.hasPrefix(ofShareGroups ? "shares-" : "groups-") {
            for fields in (try json("offsets/\(entry.name)")?.items ?? []).map(\.items) where fields.count == 4 {
                guard let group = fields[0].text, let topic = fields[1].text, let index = fields[2].integer,
                    let offset = fields[3].integer
                else { continue }
                found[group, default: []].append((TopicPartition(topic, Int32(clamping: index)), Offset(offset)))
            }
        }
        return found
    }
}

extension JsonValue {
    var texts: [(name: String, value: String)] { namedValues.compactMap { field in field.value.text.map { (field.name, $0) } } }
}

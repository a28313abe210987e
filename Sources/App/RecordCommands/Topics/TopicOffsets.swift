// `martlet offsets TOPIC` and `martlet topic offsets TOPIC`: print partition offsets.

import AdminClient
import Basics
import Bytes
import ClientCore
package import CommandKit
import Environment
import Reactor

package enum TopicOffsets {
    package static let spec = CommandSpec(
        name: "offsets", summary: "Print the start and end offsets of each partition.",
        arguments: "TOPIC[:PARTITION,…]…",
        details: """
            COUNT is END minus BEGIN. It is an upper bound on the number of records, because compaction and
            transactions leave gaps between offsets. The name of a queue selects that queue's topic or group.
            """,
        options: [
            CommandSpec.outputOption, CommandSpec.headersOption,
            OptionSpec("-t", "--topic", value: "TOPIC", help: "Alternative to the TOPIC argument. May be repeated."),
            OptionSpec(
                "-p", "--partitions", "--partition", value: "N,…", help: "Only these partitions. May be repeated."),
            CommandSpec.queueOption, OptionSpec("--vhost", value: "NAME", help: CommandSpec.queueHostHelp),
            OptionSpec(
                "--at", "--time", value: "TIME",
                help: "Print the first offset at or after a time, or earliest, latest, max-timestamp."),
        ],
        examples: [
            ("martlet topic offsets logs", "print each partition's offset range and record count"),
            ("martlet topic offsets logs --at -1h", "print the offsets as of one hour ago"),
            ("martlet topic offsets logs users -p 0,1", "print two partitions of two topics"),
        ],
        run: run)

    package static func scope(_ topics: [String], arguments: Arguments) throws(UsageError) -> TopicScope {
        try TopicScope(topics, partitions: arguments.has("-p") ? arguments.all("-p").joined(separator: ",") : nil)
    }

    /// Returns the selected partitions, with queues replaced by their topics.
    private static func partitions(_ names: [String], arguments: Arguments, session: Session) throws -> [TopicPartition]
    {
        func resolve(_ name: String) throws -> String { try session.resolveTopic(name, arguments: arguments) }
        // Resolve known queue names before parsing, because they may contain commas and colons.
        var scope = try scope(arguments.selectsQueues ? names.map(resolve) : names, arguments: arguments)
        if !arguments.selectsQueues { try scope.renameTopics(resolve) }
        let partitions = try scope.partitions(session)
        guard !partitions.isEmpty else { throw UsageError(description: "expected a topic and at least one partition") }
        return partitions
    }

    @Sendable package static func run(_ arguments: Arguments) throws {
        let names = arguments.positional + arguments.all("-t")
        guard !names.isEmpty else { throw UsageError(description: "TOPIC is missing") }
        let json = try arguments.wantsJson()
        let at = try arguments.value("--at").map { try spec($0) }
        let session = try Session(arguments)
        let partitions = try partitions(names, arguments: arguments, session: session)
        let topics = Set(partitions.map(\.topic)).sorted()
        let specs: [OffsetSpec] = at.map { [$0] } ?? overviewSpecs
        let found = try Failure.wrapping { try session.offsets(partitions.with(specs)) }
        // The table has a TOPIC column only if it is needed.
        let topicHeading = topics.count > 1 ? "TOPIC" : nil
        if at != nil {
            try atTime(found, topicHeading: topicHeading).print(arguments)
        } else {
            let compacted = topics.filter { isCompacted($0, session: session) }
            let rows = try overview(of: partitions, topics: topics, found: found, session: session)
            try listing(rows, topicHeading: topicHeading, compacted: Set(compacted)).print(arguments)
            for topic in compacted where !json {
                session.printDiagnostic("topic \(topic) is compacted, so it may have fewer records than COUNT")
            }
        }
        // Report a partition's error only after printing the offsets that were found.
        let needed = found.filter { at != nil || [.start, .end].contains($0.spec) }
        if let error = needed.lazy.compactMap(\.error).first { throw Failure(error) }
    }

    private static func isCompacted(_ topic: String, session: Session) -> Bool {
        let settings: [ConfigEntry]? = try? session.admin { $0.describeConfigs(.topic(topic), completion: $1) }
        return settings?["cleanup.policy"]?.contains("compact") ?? false
    }

    private static let firstTimestamp = OffsetSpec.time(Timestamp(milliseconds: 0))
    private static let overviewSpecs: [OffsetSpec] = [.start, .end, .maxTimestamp, firstTimestamp]

    /// Parses `--at`. -1, -2 and -3 are the special timestamps of Kafka's ListOffsets request.
    private static func spec(_ text: String) throws(UsageError) -> OffsetSpec {
        switch text {
        case "earliest", "-2", "start": return .start
        case "latest", "-1", "end": return .end
        case "max-timestamp", "-3": return .maxTimestamp
        default:
            guard let time = TimeExpression.time(text, now: SystemClock().wallClock)
            else { throw UsageError(description: "--at \(text): expected a time such as -1h or 2026-11-21") }
            return .time(time)
        }
    }

    private static func atTime(_ found: [OffsetLookupResult], topicHeading: String?) -> Listing<OffsetLookupResult> {
        Listing(
            found, .both(topicHeading, key: "topic") { .string($0.partition.topic) },
            .both("PARTITION", key: "partition") { .int($0.partition.partition) },
            .both("OFFSET", key: "offset") { $0.offset == .none ? .null : .int($0.offset.rawValue) },
            .json("timestamp") { $0.timestamp == .none ? .null : .int($0.timestamp.milliseconds) },
            .table("TIMESTAMP") { TimeExpression.text($0.timestamp) })
    }

    /// One partition's row in the overview. Values that the broker did not return are nil.
    private struct Row {
        var partition: TopicPartition
        var begin: Offset?
        var end: Offset?
        var bytes: Int64?
        var first: Timestamp?
        var last: Timestamp?

        var count: Int64? { begin.flatMap { begin in end.map { $0 - begin } } }
    }

    private static func overview(
        of partitions: [TopicPartition], topics: [String], found: [OffsetLookupResult], session: Session
    ) throws -> [Row] {
        let infos: [TopicInfo] = try session.admin { $0.describeTopics(topics, completion: $1) }
        let replicas: [ReplicaSize] = session.call(within: session.timeout) { $0.sizes(of: infos, completion: $1) }
        let sizes = Dictionary(grouping: replicas, by: \.partition)
        let offsets = Dictionary(grouping: found.filter { $0.error == nil }, by: \.partition)
        return partitions.map { partition in
            func item(_ spec: OffsetSpec) -> OffsetLookupResult? { offsets[partition]?.first { $0.spec == spec } }
            let size = sizes[partition]?.first
            func time(_ item: OffsetLookupResult?) -> Timestamp? {
                guard let item, item.timestamp != .none else { return nil }
                return item.timestamp
            }
            return Row(
                partition: partition, begin: item(.start)?.offset, end: item(.end)?.offset,
                bytes: size?.bytes, first: time(item(firstTimestamp)), last: time(item(.maxTimestamp)))
        }
    }

    private static func listing(_ rows: [Row], topicHeading: String?, compacted: Set<String>) -> Listing<Row> {
        Listing(
            rows, .both(topicHeading, key: "topic") { .string($0.partition.topic) },
            .both("PARTITION", key: "partition") { .int($0.partition.partition) },
            .both("BEGIN", key: "begin") { .optional($0.begin?.rawValue) },
            .json("start") { .optional($0.begin?.rawValue) },
            .both("END", key: "end") { .optional($0.end?.rawValue) },
            .both("COUNT", key: "count") { .optional($0.count) },
            .json("compacted") { .bool(compacted.contains($0.partition.topic)) },
            .both("SIZE", key: "size") { .optional($0.bytes) }, .time("FIRST", key: "firstTimestamp", time: \.first),
            .time("LAST", key: "lastTimestamp", time: \.last))
    }
}

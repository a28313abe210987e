// `martlet cluster restore`: fills a new cluster that has the id of a lost one from the bucket alone.
//
// The cluster takes the bucket over in the last step. Until then its brokers write nothing there, so a restore that was interrupted can be
// repeated, and finds the same descriptions.

import Access
import AdminClient
import Basics
import Bytes
import Client
import CommandKit
import Configuration
import WireProtocol

struct ClusterRestore {
    static let spec = CommandSpec(
        name: "restore", summary: "Bring a lost cluster back from the bucket.",
        details: """
            Start new nodes with empty log directories, the settings of the bucket, and the id of the lost cluster as cluster.id; with another id
            this command names those in the bucket. It says what comes back and what does not, and asks. The lost cluster must not run any more.
            """,
        options: [
            TopicRestore.replicasOption, TopicRestore.dryRunOption,
            OptionSpec("--force", "Take the bucket over also if a setting or an offset is refused."), CommandSpec.yesOption,
        ],
        examples: [
            ("martlet cluster restore --dry-run", "say what would come back"),
            ("martlet cluster restore -y", "restore topics, settings, access rules and the offsets of groups"),
        ], run: run)

    /// Producers of the lost cluster may still run, with ids that it has given out since its last description.
    private static let producerMargin: Int64 = 1_000_000_000

    private let saved: SavedCluster
    private let owner: String
    private let description: JsonValue
    private var topics: [TopicRestore] = []
    /// Topics that exist, and are not those of the bucket.
    private var taken: [String] = []
    private let existing: Set<String>
    private var (groups, shareGroups) = ([String: [(TopicPartition, Offset)]](), [String: [(TopicPartition, Offset)]]())
    private var failures: [String] = []

    private var session: Session { saved.session }

    @Sendable private static func run(_ arguments: Arguments) throws {
        var restore = try ClusterRestore(SavedCluster(session: try Session(arguments, usualTimeout: .seconds(60))))
        try TextTable.printText(restore.plan)
        guard !arguments.has("--dry-run") else { return }
        try arguments.confirm("The lost cluster must not run any more. Restore?")
        try restore.perform(arguments)
    }

    private init(_ saved: SavedCluster) throws {
        guard let owner = try saved.text("owner") else { throw try ClusterRestore.otherId(saved) }
        let own: [ConfigEntry] = try saved.session.admin { $0.describeConfigs(.broker(nil), completion: $1) }
        guard !own.contains(where: { $0.name == TieringConfiguration.ownerKey && splitList($0.value ?? "").contains(owner) }) else {
            throw Failure(
                "this cluster owns the bucket already, so nothing is to restore; martlet topic restore brings single topics back")
        }
        (self.saved, self.owner, existing) = (saved, owner, Set(try saved.session.topicNames()))
        description = try saved.list("cluster/").last.flatMap { try saved.json("cluster/\($0.name)") } ?? .null
        let used = try saved.session.objectIds()
        let tiered = Dictionary(try saved.topics().filter { $0.deleted == nil }.map { ($0.name, $0) }) { $1 }
        let others = (description["topics"]?.items ?? []).compactMap { SavedTopic($0) }.filter { tiered[$0.name] == nil }
        for topic in (tiered.values + others).sorted(by: { $0.name < $1.name }) {
            if let id = topic.id, existing.contains(topic.name), used[id] != topic.name {
                taken.append(topic.name)
            } else {
                topics.append(try TopicRestore(topic, saved))
            }
        }
        (groups, shareGroups) = (fitted(try saved.offsets(ofShareGroups: false)), fitted(try saved.offsets(ofShareGroups: true)))
    }

    private static func otherId(_ saved: SavedCluster) throws -> Failure {
        let ids = try saved.clusterIds().map(\.printable)
        guard !ids.isEmpty else {
            return Failure(
                "the bucket has no cluster; check rsm.config.storage.s3.bucket.name and rsm.config.key.prefix", .notFound)
        }
        return Failure(
            "the bucket has nothing under the id of this cluster, but under \(ids.joined(separator: ", ")). Stop the nodes, empty their log "
                + "directories, start them with cluster.id=\(ids.count == 1 ? ids[0] : "ID"), and run this again", .notFound)
    }

    /// Offsets in topics whose records come back, at most at their ends.
    private func fitted(_ groups: [String: [(TopicPartition, Offset)]]) -> [String: [(TopicPartition, Offset)]] {
        let restored = Dictionary(topics.filter { $0.topic.id != nil }.map { ($0.name, $0) }) { $1 }
        return groups.mapValues { offsets in
            offsets.compactMap { partition, offset in
                guard let topic = restored[partition.topic], partition.partition < topic.topic.partitionCount else { return nil }
                return (partition, min(offset, topic.records.offsets[partition.partition]?.upperBound ?? .zero))
            }
        }.filter { !$0.value.isEmpty }
    }

    private var plan: String {
        func names(_ all: [String]) -> String {
            all.prefix(20).map(\.printable).joined(separator: ", ") + (all.count > 20 ? ", …" : "")
        }
        var back = topics.filter { $0.topic.id != nil }.map(\.summary)
        back.append(
            "the offsets of \(counted(groups.count, "group")) and \(counted(shareGroups.count, "share group")), as of some minutes before the loss"
        )
        let (rules, quotas) = (description["acls"]?.items.count ?? 0, description["quotas"]?.items.count ?? 0)
        back.append(
            "the settings of the cluster, its topics and its groups; \(counted(rules, "access rule")), \(counted(quotas, "quota"))")
        var lost =
            TopicRestore.losses + ["delayed records that were waiting, delegation tokens, and the settings of single brokers"]
        let (empty, users) = (
            topics.filter { $0.topic.id == nil }.map(\.name), (description["users"]?.items ?? []).compactMap(\.text)
        )
        if !empty.isEmpty {
            lost.append("the records of topics without remote.storage.enable, which are created empty: \(names(empty))")
        }
        if !users.isEmpty { lost.append("passwords; set new ones with martlet user for \(names(users))") }
        if case .bool(true)? = description["hasAmqp"] {
            lost.append("exchanges, bindings and policies of AMQP; martlet amqp import has them")
        }
        if !taken.isEmpty { lost.append("topics whose names are taken now; martlet topic restore --as has them: \(names(taken))") }
        return "Comes back:\n" + back.map { "  \($0)\n" }.joined() + "Does not come back:\n" + lost.map { "  \($0)\n" }.joined()
    }

    // MARK: Steps

    /// Goes on after a refusal, so that one setting does not keep the records away.
    private mutating func attempt(_ what: String, _ step: (Session) throws -> Void) {
        do { try step(session) } catch { failures.append("\(what.printable): \(error)") }
    }

    private mutating func set(_ resource: ConfigResource, _ values: [(name: String, value: String)]) {
        for (key, value) in values {
            attempt(key) { try $0.admin { $0.alterConfigs(resource, [ConfigChange(key, .set, value)], completion: $1) } as Void }
        }
    }

    private mutating func perform(_ arguments: Arguments) throws {
        let firstProducer = (description["nextProducerId"]?.integer ?? 0) &+ ClusterRestore.producerMargin
        set(.broker(nil), (description["settings"]?.texts ?? []) + [(TieringConfiguration.firstProducerKey, "\(firstProducer)")])
        for topic in topics where !existing.contains(topic.name) { try topic.create(arguments, session) }
        for topic in topics where topic.topic.id != nil { try topic.awaitLeaders(session) }
        for (group, settings) in description["groups"]?.namedValues ?? [] { set(.group(group), settings.texts) }
        restoreOffsets()
        for quota in description["quotas"]?.items ?? [] {
            let entity = Dictionary((quota["entity"]?.namedValues ?? []).map { ($0.name, $0.value.text) }) { $1 }
            let values = Dictionary((quota["values"]?.texts ?? []).map { ($0.name, Double($0.value)) }) { $1 }
            attempt("a quota") { try $0.admin { $0.alterQuotas(of: entity, values, completion: $1) } as Void }
        }
        guard failures.isEmpty || arguments.has("--force") else {
            throw Failure(
                "this could not be restored:\n  " + failures.joined(separator: "\n  ")
                    + "\nThe bucket is unchanged. Run this again, or give these up with --force")
        }
        let takeover = ConfigChange(TieringConfiguration.ownerKey, .set, owner)
        try session.admin { $0.alterConfigs(.broker(nil), [takeover], completion: $1) } as Void
        // They come last, since they may take rights from the one who restores.
        let rules = (description["acls"]?.items ?? []).compactMap(AccessRule.init(saved:))
        if !rules.isEmpty { attempt("the access rules") { try $0.admin { $0.createRules(rules, completion: $1) } as Void } }
        session.printDiagnostic("restored \(counted(topics.count, "topic")); the bucket belongs to this cluster now")
        guard failures.isEmpty else { throw Failure("this could not be restored:\n  " + failures.joined(separator: "\n  ")) }
    }

    private mutating func restoreOffsets() {
        guard let first = groups.keys.first ?? shareGroups.keys.first else { return }
        let shared = session.coordinator(of: first)
        for (isShared, all) in [(false, groups), (true, shareGroups)] {
            for (group, offsets) in all.sorted(by: { $0.key < $1.key }) {
                attempt("the offsets of group \(group)") { session in
                    let outcomes: [OffsetOutcome] = try session.admin { admin, done in
                        let coordinator = CoordinatorClient(beside: shared.value, key: group)
                        guard !isShared else { return admin.alterShareOffsets(coordinator, offsets, completion: done) }
                        admin.commitOffsets(coordinator, offsets.map { OffsetToCommit($0, $1) }, completion: done)
                    }
                    if let failed = outcomes.first(where: \.code.isError) {
                        throw Failure("\(failed.partition): \(failed.code.message)")
                    }
                }
            }
        }
    }
}

extension AccessRule {
    fileprivate init?(saved rule: JsonValue) {
        func number(_ name: String) -> Int8 { Int8(clamping: rule[name]?.integer ?? 0) }
        self.init(
            AccessControlEntryRecord {
                ($0.resourceType, $0.resourceName) = (number("resourceType"), rule["resourceName"]?.text ?? "")
                ($0.patternType, $0.principal, $0.host) = (
                    number("patternType"), rule["principal"]?.text ?? "", rule["host"]?.text ?? ""
                )
                ($0.operation, $0.permissionType) = (number("operation"), number("permissionType"))
            })
    }
}

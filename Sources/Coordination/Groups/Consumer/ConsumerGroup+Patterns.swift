// Regex subscriptions: the coordinator matches them against topic names and writes the results to the log.
//
// Matching runs in ticks, not in heartbeats. Large or expensive workloads are spread over several ticks so that other
// groups are not blocked. All of a group's results are written together and cause only one new target assignment.
// Regexes are re-evaluated periodically and when topics are created, but at most every ten seconds. As in Kafka,
// internal topics match too. With an authorizer, a topic matches only if the client whose heartbeat triggered the
// matching may describe it.

import Acl
import Basics
import ClusterImage
import CoordinatorKit
import Patterns

/// The state of matching the expressions of a group.
struct PatternMatching: Sendable {
    /// The topic names, ascending, and the offset of the metadata image that they are from.
    var topics: [String]
    var version: Int64
    /// Nil without an authorizer.
    var subject: AccessSubject?
    /// The expressions to match, descending, and the results so far.
    var waiting: [String]
    var open: PatternScan?
    var found: [(pattern: String, topics: Set<String>)] = []
}

/// An expression that is being matched.
struct PatternScan: Sendable {
    var text: String
    var pattern: NamePattern
    /// The number of topic names tested so far.
    var count = 0
    var topics: Set<String> = []
    /// The bytes that the record has left for names.
    var remainingBytes: Int
}

extension ConsumerGroup {
    /// The regex engine's step budget per tick, a few milliseconds of work. At least one name is always tested.
    static let stepsPerTick = 2_000_000
    /// The minimum time between two matchings of a group, in milliseconds.
    static let minMatchingInterval: Int64 = 10_000

    /// Handles a changed expression of a member, and starts matching if necessary. Returns whether the topics of the
    /// member have changed.
    mutating func patternChanged(
        from old: String, to new: String, subject: AccessSubject?, context: GroupContext, result: inout GroupResult
    ) -> Bool {
        var hasNewTopics = false
        var mustMatch = false
        if old != new {
            if !old.isEmpty, patternCounts[old] == nil { emitPattern(old, resolved: nil, result: &result) }
            if new.isEmpty {
                hasNewTopics = true
            } else if patternCounts[new] == 1 {
                // The topics are not known yet. The epoch increases when they are.
                mustMatch = true
            } else {
                hasNewTopics = patterns[new] != nil
            }
        }
        requestMatching(mustMatch, subject: subject, context: context)
        return hasNewTopics
    }

    private mutating func requestMatching(_ mustMatch: Bool, subject: AccessSubject?, context: GroupContext) {
        guard !patternCounts.isEmpty, matching == nil else { return }
        let now = context.moment.wallClock.milliseconds
        let last = patterns.values.map(\.timestamp).max()
        // A timestamp in the future comes from a wrong clock and is ignored.
        let age = last.flatMap { $0 <= now ? now - max($0, 0) : nil }
        if let age, age <= ConsumerGroup.minMatchingInterval { return }
        let interval = context.settings.regexRefreshInterval.wholeMilliseconds
        let version = patterns.values.map(\.version).min() ?? 0
        let isDue = last == nil || age ?? 0 > interval
        guard mustMatch || isDue || patternCounts.count != patterns.count || version < newTopicsVersion else { return }
        matching = PatternMatching(
            topics: context.image.topicIds.keys.sorted(), version: context.image.endOffset.rawValue, subject: subject,
            waiting: patternCounts.keys.sorted(by: >))
    }

    /// Continues matching. After the last expression, all results are written.
    mutating func matchPatterns(_ context: GroupContext, result: inout GroupResult) {
        guard var progress = matching else { return }
        var steps = ConsumerGroup.stepsPerTick
        while steps > 0, progress.openNext(context.settings, steps: &steps) {
            progress.matchNames(context.image.acls, steps: &steps)
        }
        guard progress.open == nil, progress.waiting.isEmpty else {
            matching = progress
            return
        }
        matching = nil
        write(progress, context: context, result: &result)
    }

    private mutating func write(_ matched: PatternMatching, context: GroupContext, result: inout GroupResult) {
        var bumps = false
        // Results for expressions without members are dropped.
        for (text, topics) in matched.found where patternCounts[text] != nil {
            if patterns[text]?.topics ?? [] != topics { bumps = true }
            let resolved = ResolvedPattern(
                topics: topics, version: matched.version, timestamp: context.moment.wallClock.milliseconds)
            emitPattern(text, resolved: resolved, result: &result)
        }
        let hash = SubscriptionHash.of(subscribedTopics.keys, in: context.image)
        guard bumps || hash != metadataHash else { return }
        emitEpoch(nextEpoch, hash: hash, result: &result)
        refreshAt = context.moment.now + ConsumerGroup.topicRefreshInterval
    }
}

extension PatternMatching {
    /// Opens the next expression if none is open. Returns false after the last one.
    fileprivate mutating func openNext(_ settings: GroupSettings, steps: inout Int) -> Bool {
        while open == nil, let text = waiting.popLast() {
            // The expression was valid when the member joined. Another release may not support it; then its result
            // stays.
            guard let pattern = try? NamePattern(text) else { continue }
            steps -= pattern.compilationSteps
            open = PatternScan(text: text, pattern: pattern, remainingBytes: settings.maxRecordBytes - text.utf8.count)
        }
        return open != nil
    }

    /// Matches the open expression with the next names until `steps` are used, and closes it after the last one. It
    /// gets at most as many topics as fit into a record.
    fileprivate mutating func matchNames(_ rules: AclIndex, steps: inout Int) {
        guard var scan = open.take() else { return }
        while scan.count < topics.count, scan.remainingBytes >= 0 {
            guard steps > 0 else {
                open = scan
                return
            }
            let name = topics[scan.count]
            scan.count += 1
            steps -= scan.pattern.steps(for: name)
            guard scan.pattern.matches(name),
                subject?.isAuthorized(.describe, resource: Resource(.topic, name: name), by: rules) ?? true
            else { continue }
            scan.remainingBytes -= name.utf8.count + 2
            if scan.remainingBytes >= 0 { scan.topics.insert(name) }
        }
        found.append((scan.text, scan.topics))
    }
}

// Regular expressions in subscriptions: the coordinator matches them with the topic names and writes the result to the log.
//
// Rule: matching is done by the next ticks, not by a heartbeat. Many expressions and topics, or a dear expression, take several
// ticks, so that other groups need not wait. The results of all expressions of a group are written together, so that they lead to one new target
// assignment. Expressions are matched again when there are new topics, and after an interval, but at most every ten seconds. As
// in Kafka, internal topics match, too. With an authorizer, a topic matches only if the client whose heartbeat started the
// matching may describe it.

import Access
import Basics
import ClusterImage
import Coordination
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
    var open: OpenPattern?
    var found: [(pattern: String, topics: Set<String>)] = []
}

/// An expression that is being matched.
struct OpenPattern: Sendable {
    var text: String
    var pattern: NamePattern
    /// The number of topic names that it was matched with.
    var count = 0
    var topics: Set<String> = []
    /// The bytes that the record has left for names.
    var room: Int
}

extension ConsumerGroup {
    /// The most steps of expressions in one tick, some milliseconds; at least one name is matched.
    static let stepsPerTick = 2_000_000
    /// The least time between two matchings of a group, in milliseconds.
    static let matchingIntervalMin: Int64 = 10_000

    /// Handles a changed expression of a member, and starts matching if necessary. Returns whether the topics of the member have
    /// changed.
    mutating func patternChanged(
        from old: String, to new: String, _ subject: AccessSubject?, _ context: GroupContext, _ result: inout GroupResult
    ) -> Bool {
        var hasNewTopics = false
        var mustMatch = false
        if old != new {
            if !old.isEmpty, patternCounts[old] == nil { emitPattern(old, nil, &result) }
            if new.isEmpty {
                hasNewTopics = true
            } else if patternCounts[new] == 1 {
                // The topics are not known yet. The epoch rises when they are.
                mustMatch = true
            } else {
                hasNewTopics = patterns[new] != nil
            }
        }
        requestMatching(mustMatch, subject, context)
        return hasNewTopics
    }

    private mutating func requestMatching(_ mustMatch: Bool, _ subject: AccessSubject?, _ context: GroupContext) {
        guard !patternCounts.isEmpty, matching == nil else { return }
        let now = context.moment.wallClock.milliseconds
        let last = patterns.values.map(\.timestamp).max()
        // A time in the future comes from a wrong clock, and counts as none.
        let age = last.flatMap { $0 <= now ? now - max($0, 0) : nil }
        if let age, age <= ConsumerGroup.matchingIntervalMin { return }
        let interval = context.settings.regexRefreshInterval.wholeMilliseconds
        let version = patterns.values.map(\.version).min() ?? 0
        let isDue = last == nil || age ?? 0 > interval
        guard mustMatch || isDue || patternCounts.count != patterns.count || version < newTopicsVersion else { return }
        matching = PatternMatching(
            topics: context.image.topicIds.keys.sorted(), version: context.image.endOffset.rawValue, subject: subject,
            waiting: patternCounts.keys.sorted(by: >))
    }

    /// Continues matching. After the last expression, all results are written.
    mutating func matchPatterns(_ context: GroupContext, _ result: inout GroupResult) {
        guard var now = matching else { return }
        var steps = ConsumerGroup.stepsPerTick
        while steps > 0, now.openNext(context.settings, &steps) { now.matchNames(context.image.accessRules, &steps) }
        guard now.open == nil, now.waiting.isEmpty else {
            matching = now
            return
        }
        matching = nil
        write(now, context, &result)
    }

    private mutating func write(_ matched: PatternMatching, _ context: GroupContext, _ result: inout GroupResult) {
        var bumps = false
        // Results for expressions without members are dropped.
        for (text, topics) in matched.found where patternCounts[text] != nil {
            if patterns[text]?.topics ?? [] != topics { bumps = true }
            let resolved = ResolvedPattern(
                topics: topics, version: matched.version, timestamp: context.moment.wallClock.milliseconds)
            emitPattern(text, resolved, &result)
        }
        let hash = SubscriptionHash.of(subscribedTopics.keys, in: context.image)
        guard bumps || hash != metadataHash else { return }
        emitEpoch(nextEpoch, hash: hash, &result)
        refreshAt = context.moment.now + ConsumerGroup.topicRefreshInterval
    }
}

extension PatternMatching {
    /// Opens the next expression if none is open. Returns false after the last one.
    fileprivate mutating func openNext(_ settings: GroupSettings, _ steps: inout Int) -> Bool {
        while open == nil, let text = waiting.popLast() {
            // The expression was valid when the member joined. Another release may not support it; then its result stays.
            guard let pattern = try? NamePattern(text) else { continue }
            steps -= pattern.compilationSteps
            open = OpenPattern(text: text, pattern: pattern, room: settings.recordBytesMax - text.utf8.count)
        }
        return open != nil
    }

    /// Matches the open expression with the next names until `steps` are used, and closes it after the last one. It gets at most as many
    /// topics as fit into a record.
    fileprivate mutating func matchNames(_ rules: AccessRules, _ steps: inout Int) {
        guard var now = open.take() else { return }
        while now.count < topics.count, now.room >= 0 {
            guard steps > 0 else {
                open = now
                return
            }
            let name = topics[now.count]
            now.count += 1
            steps -= now.pattern.steps(for: name)
            guard now.pattern.matches(name), subject?.may(.describe, Resource(.topic, name), by: rules) ?? true else { continue }
            now.room -= name.utf8.count + 2
            if now.room >= 0 { now.topics.insert(name) }
        }
        found.append((now.text, now.topics))
    }
}

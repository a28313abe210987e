// Moves the committed offsets of a group: first the choice, then what would change, then the change itself, which has exactly the
// offsets that were shown. Only where the group has read beyond such an offset meanwhile, it stays: a step forward must not take it back.

import AdminClient
import Basics
import Client
import Environment
import Reactor
import WireProtocol

enum GroupOffsets {
    private static let partitionsMax = 2000
    /// Boxes for topics. Others are named in a field.
    private static let boxesMax = 100

    private struct Move {
        var partition: TopicPartition
        var position: ReadingPosition
        var to: Offset

        var from: Offset? { position.committed }
        var change: (skipped: Int64, repeated: Int64) { position.change(to: to) }
    }

    static func show(_ visit: Visit) throws -> Reply {
        let name = visit.query["name"]
        return try VisitedGroup.open(name, visit.person) { group in
            var content: Html
            if let form = visit.form {
                do {
                    return try apply(form, group)
                } catch {
                    let text = (error as? Problem)?.text ?? "\(error)"
                    content = """
                        \(Layout.note(.bad, "\(text)"))
                        <p><a class="button" href="group?name=\(query: name)">Back to the group</a></p>
                        """
                }
            } else {
                let committed = try group.committed()
                content = form(visit.query, topics(committed, group))
                if visit.query.has("preview") || isChosen(visit.query) {
                    do {
                        content = try preview(visit, committed, group)
                    } catch let problem as Problem {
                        content = "\(Layout.note(.bad, "\(problem.text)"))\(content)"
                    }
                }
            }
            let body: Html = """
                \(Layout.path(("Groups", "groups"), (name, "group?name=\(Query.encoded(name))")))
                <h1>Move offsets</h1>
                \(content)
                """
            return .page(Page(title: "Move offsets of \(name)", section: .groups, body: body))
        }
    }

    // MARK: The choice

    /// The topics that the group reads, though it may have committed nothing yet.
    private static func topics(_ committed: [CommittedOffset], _ group: VisitedGroup) -> [String] {
        let topics = Set(committed.map(\.partition.topic))
        return topics.union(describe(group)?.topics(withOffsets: topics, try? group.history()) ?? []).sorted()
    }

    private static func describe(_ group: VisitedGroup) -> DescribedGroup? {
        try? group.person.ask { $0.describeGroup(group.coordinator.value, completion: $1) }
    }

    private static func form(_ query: Query, _ topics: [String]) -> Html {
        let chosen = topics.count == 1 ? topics : query.all("topic")
        let wanted = place(query)
        func choice(_ kind: String, _ name: String, _ value: String, _ text: Html, isChosen: Bool) -> Html {
            let mark: Html = isChosen ? " checked" : .none
            return "<label class=\"choice\"><input type=\"\(kind)\" name=\"\(name)\" value=\"\(value)\"\(mark)> \(text)</label>"
        }
        func target(_ value: String, _ text: Html) -> Html { choice("radio", "to", value, text, isChosen: wanted == value) }
        func field(_ name: String, _ title: String, _ example: String) -> Html {
            "<input name=\"\(name)\" value=\"\(query[name])\" aria-label=\"\(title)\" placeholder=\"\(example)\">"
        }
        // Those that are chosen come first, so that none of them is lost.
        let shown = (topics.filter(chosen.contains) + topics.filter { !chosen.contains($0) }).prefix(boxesMax)
        let boxes = shown.sorted().map { choice("checkbox", "topic", $0, "\($0)", isChosen: chosen.contains($0)) }
        let more: Html =
            topics.count > boxesMax
            ? "<p class=\"hint\">The group reads \(Figures.count(topics.count - boxesMax)) more topics. Write the name of one below.</p>"
            : .none
        return """
            <p>Choose topics, and where the group shall go on reading. The next page shows what would change.</p>
            <form class="stacked">
            \(Field.hidden("name", query["name"]))
            \(Field.hidden("preview", "1"))
            <fieldset><legend>Topics</legend>
            \(boxes.isEmpty ? ["<p>The group reads no topic yet.</p>"] : boxes)
            \(more)
            \(Field(title: "Another topic", name: "other", value: query["other"]).html)
            \(Field(title: "Only these partitions", name: "partition", value: query["partition"], example: "all").html)
            </fieldset>
            <fieldset><legend>Go on reading</legend>
            \(target("start", "at the first record: everything again"))
            \(target("end", "behind the last record: leave out what waits"))
            \(target("time", "at the time (UTC) \(field("time", "Time in UTC", "-2h or 2026-11-21 09:41"))"))
            \(target("offset", "at the offset \(field("offset", "Offset", "484")), such as the one after a record that fails"))
            \(target("shift", "a number of records later, or earlier with a minus \(field("shift", "Records", "1 or -100"))"))
            </fieldset>
            <button>Show what would change</button>
            </form>
            """
    }

    /// The chosen place. Without a choice, the only one that has a value.
    private static func place(_ query: Query) -> String {
        let written = ["time", "offset", "shift"].filter { !query[$0].isEmpty }
        return query["to"].isEmpty && written.count == 1 ? written[0] : query["to"]
    }

    /// Whether a link names a place with all that it needs.
    private static func isChosen(_ query: Query) -> Bool {
        query.has("to") && (!["time", "offset", "shift"].contains(query["to"]) || !query[query["to"]].isEmpty)
    }

    // MARK: The preview

    private static func preview(_ visit: Visit, _ committed: [CommittedOffset], _ group: VisitedGroup) throws -> Html {
        let moves = try moves(visit.query, committed, group.person)
        let described = describe(group)
        var table = Table("Changes", [.text("Partition"), .number("Committed now"), .number("Will be"), .number("Difference")])
        table.rows = moves.map { move in
            let (skipped, repeated) = move.change
            let difference =
                skipped > 0
                ? "\(Figures.count(skipped)) left out"
                : repeated > 0 ? "\(Figures.count(repeated)) again" : move.from.map { _ in "none" }
            return [
                "\(move.partition.topic) \(move.partition.partition)", "\(move.from.map { Figures.count($0.rawValue) } ?? "none")",
                "\(Figures.count(move.to.rawValue))", "\(difference ?? "new")",
            ]
        }
        let (skipped, repeated) = moves.map(\.change).reduce((0, 0)) { ($0.0 + $1.skipped, $0.1 + $1.repeated) }
        let changed = moves.filter { $0.from != $0.to }
        guard !changed.isEmpty else {
            return "\(Layout.note(.note, "The group is there already. Nothing would change."))\(table.html)"
        }
        return """
            <p>Nothing is changed yet.</p>
            \(skipped > 0 ? Layout.note(.warning, "\(Figures.count(skipped, "unread record")) will be left out.") : .none)
            \(repeated > 0 ? Layout.note(.note, "\(Figures.count(repeated, "record")) will be read again.") : .none)
            \(table.html)
            \(described.map { warning($0) } ?? .none)
            <form method="post" action="?name=\(query: group.name)" class="actions" data-wait="Moving offsets …">
            \(Layout.token(group.person))
            <input type="hidden" name="moves" value="\(list(changed) { $0.to })">
            <input type="hidden" name="seen" value="\(list(changed) { $0.from })">
            <button>Move \(Figures.count(changed.count, "offset"))</button>
            <a class="button quiet" href="?\(visit.query.with(("to", ""), ("preview", "")).text)">Choose again</a>
            </form>
            """
    }

    /// A line for each partition with an offset, which `offsets(in:)` reads.
    private static func list(_ moves: [Move], _ offset: (Move) -> Offset?) -> String {
        moves.compactMap { move in
            offset(move).map { "\(move.partition.partition) \($0.rawValue) \(move.partition.topic)" }
        }.joined(separator: "\n")
    }

    private static func offsets(in text: String) -> [OffsetToCommit] {
        text.split(whereSeparator: \.isNewline).compactMap { line in
            let parts = line.split(separator: " ", maxSplits: 2).map(String.init)
            guard parts.count == 3, let partition = Int32(parts[0]), let offset = Int64(parts[1]) else { return nil }
            return OffsetToCommit(TopicPartition(parts[2], partition), Offset(offset))
        }
    }

    private static func warning(_ group: DescribedGroup) -> Html {
        guard !group.members.isEmpty else { return .none }
        return Layout.note(
            .warning,
            """
            The group has \(Figures.count(group.members.count, "member")). Reading stops for a moment while the offsets change, and
            goes on from there. A member that does not give its partitions back within \(TimeExpression.text(PausedGroup.waitLimit)) is
            removed from the group, so that the others need not wait for it. If it is alive, it joins again.
            """)
    }

    private static func moves(_ query: Query, _ committed: [CommittedOffset], _ person: Person) throws -> [Move] {
        let other = query["other"]
        let topics = Set(query.all("topic") + (other.isEmpty ? [] : [other]))
        guard !topics.isEmpty else { throw Problem("Choose at least one topic.") }
        let numbers = try numbers(query["partition"])
        let partitions = try topics.sorted().flatMap { topic in
            try person.topic(topic).partitions.map(\.partition).filter { numbers?.contains($0) ?? true }.map {
                TopicPartition(topic, $0)
            }
        }
        guard !partitions.isEmpty else { throw Problem("The topics do not have these partitions.") }
        guard partitions.count <= partitionsMax else {
            throw Problem("These are \(partitions.count) partitions. Choose topics with \(partitionsMax) at most.")
        }
        let current = Dictionary(committed.map { ($0.partition, $0.offset) }) { first, _ in first }
        let bounds = try person.bounds(of: partitions)
        let target = try target(query, partitions, person)
        return try partitions.sorted().map { partition in
            guard let bounds = bounds[partition] else { throw Problem("The partition \(partition) does not exist any more.") }
            let wanted = target(partition, current[partition], bounds)
            let position = ReadingPosition(committed: current[partition], start: bounds.start, end: bounds.end)
            return Move(partition: partition, position: position, to: min(max(wanted, bounds.start), bounds.end))
        }
    }

    /// Nil for all partitions.
    private static func numbers(_ text: String) throws -> Set<Int32>? {
        guard !text.isEmpty else { return nil }
        let isSeparator = { (character: Character) in character == "," || character == " " }
        let numbers = text.split(whereSeparator: isSeparator).compactMap { Int32($0) }
        guard numbers.count == text.split(whereSeparator: isSeparator).count else {
            throw Problem("“\(text)” are no partitions. Write numbers such as 0, 3.")
        }
        return Set(numbers)
    }

    private typealias Target = (TopicPartition, Offset?, PartitionBounds) -> Offset

    private static func target(_ query: Query, _ partitions: [TopicPartition], _ person: Person) throws -> Target {
        switch place(query) {
        case "start": return { $2.start }
        case "end": return { $2.end }
        case "shift":
            guard let count = Int64(query["shift"]) else {
                throw Problem("Write by how many records the offsets shall move, such as 1 or -100.")
            }
            return { partition, current, bounds in
                let from = current ?? bounds.start
                return from + min(max(count, bounds.start - from), bounds.end - from)
            }
        case "offset":
            guard let offset = Int64(query["offset"]), offset >= 0 else {
                throw Problem("Write the offset from which the group shall go on, such as 484.")
            }
            return { _, _, _ in Offset(offset) }
        case "time":
            guard let time = TimeExpression.time(query["time"], now: SystemClock().wallClock) else {
                throw Problem("Write a time, such as -2h for two hours ago, or 2026-11-21 09:41 in UTC.")
            }
            let found = try person.offsets(partitions.map { ($0, .time(time)) })
            let offsets = Dictionary(found.map { ($0.partition, $0.offset) }) { first, _ in first }
            return { partition, _, bounds in offsets[partition].flatMap { $0 < .zero ? nil : $0 } ?? bounds.end }
        default: throw Problem("Choose where the group shall go on reading.")
        }
    }

    // MARK: The change

    private static func apply(_ form: Query, _ group: VisitedGroup) throws -> Reply {
        let offsets = offsets(in: form.exact("moves"))
        let seen = Dictionary(Self.offsets(in: form.exact("seen")).map { ($0.partition, $0.offset) }) { first, _ in first }
        guard !offsets.isEmpty, offsets.count <= partitionsMax else { throw Problem.incompleteForm }
        let history = try? group.history()
        var (removed, passed) = (0, 0)
        func change() throws {
            let current = seen.isEmpty ? [] : try group.committed()
            let rest = offsets.filter { move in
                guard let from = seen[move.partition], from < move.offset else { return true }
                return !current.contains { $0.partition == move.partition && $0.offset >= move.offset }
            }
            passed = offsets.count - rest.count
            if !rest.isEmpty { try commit(rest, group) }
        }
        if let history, !history.isIdle, !history.isPaused {
            removed = try PausedGroup.during(group, change)
        } else {
            try change()
        }
        group.person.lagMemory.forget(group.name)
        return .redirect(
            "group?name=\(Query.encoded(group.name))&moved=\(offsets.count - passed)" + (removed > 0 ? "&removed=\(removed)" : "")
                + (passed > 0 ? "&passed=\(passed)" : ""))
    }

    private static func commit(_ offsets: [OffsetToCommit], _ group: VisitedGroup) throws {
        let outcomes: [OffsetOutcome] = try group.person.ask { $0.commitOffsets(group.coordinator.value, offsets, completion: $1) }
        guard let refused = outcomes.first(where: { $0.code.isError }) else { return }
        guard refused.code != .unknownMemberId else {
            throw Problem(
                "The group has members, which would overwrite the offsets. Stop them, and try again. Nothing was changed.")
        }
        throw ClientError.refused(refused.code, "\(refused.partition): \(refused.code.message)")
    }
}

/// A pause of a group for the time of a change: its members would overwrite the offsets.
enum PausedGroup {
    static let waitLimit: Duration = .seconds(30)

    /// Returns how many members were removed, since they did not revoke their partitions.
    static func during(_ group: VisitedGroup, _ change: () throws -> Void) throws -> Int {
        var fence = GroupFence(waitLimit: waitLimit)
        fence.hanging = Set(try group.lag().standstills.compactMap(\.member?.id))
        // If this process ends meanwhile, the group goes on by itself.
        let end = SystemClock().wallClock.milliseconds + (waitLimit + .seconds(30)).wholeMilliseconds
        try group.person.ask { $0.setPause(of: group.name, "\(end)", completion: $1) }
        let result = Result {
            guard case .idle(let removed) = try fence.awaitIdle(group.person, group.coordinator) else {
                throw Problem(
                    """
                    Members keep their partitions in spite of the pause. The group goes on as before, and no offset was moved. Stop its
                    consumers, and try again.
                    """, status: 503)
            }
            try change()
            return removed.count
        }
        do throws(ClientError) {
            try group.person.ask { $0.setPause(of: group.name, nil, completion: $1) }
        } catch {
            // What became of the offsets matters more.
            let outcome = (try? result.get()) == nil ? "No offset was moved" : "The offsets were moved"
            throw Problem("\(outcome), but the group is still paused: \(error). It goes on by itself in a minute.", status: 503)
        }
        return try result.get()
    }
}

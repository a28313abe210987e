// Resets a group's committed offsets in three steps: choose a target, preview, and apply exactly the previewed offsets.
// A forward move is skipped if the group has since passed its target, so that it cannot rewind the group.
//
// Unlike in Kafka, the group may be active: it is paused during the reset, which revokes its members' partitions.

import AdminClient
import Basics
import ClientCore
import Environment
import KafkaProtocol
import Reactor

enum OffsetResetPage {
    private static let maxPartitions = 2000
    /// The maximum number of topic checkboxes. Other topics can be entered by name.
    private static let maxCheckboxes = 100

    static func show(_ request: PageRequest) throws -> PageResponse {
        let name = request.query["name"]
        return try ConsoleGroupHandle.open(name, userSession: request.userSession) { group in
            var content: Html
            if let form = request.form {
                do {
                    return try apply(form, group: group)
                } catch {
                    let text = (error as? PageError)?.text ?? "\(error)"
                    content = """
                        \(Layout.note(.bad, content: "\(text)"))
                        <p><a class="button" href="group?name=\(query: name)">Back to the group</a></p>
                        """
                }
            } else {
                let committed = try group.committed()
                content = form(request.query, topics: topics(committed, group: group), userSession: request.userSession)
                if request.query.has("preview") || isChosen(request.query) {
                    do {
                        content = try preview(request, committed: committed, group: group)
                    } catch let problem as PageError {
                        content = "\(Layout.note(.bad, content: "\(problem.text)"))\(content)"
                    }
                }
            }
            let body: Html = """
                \(Layout.breadcrumbs(("Groups", "groups"), (name, "group?name=\(Query.encoded(name))")))
                <h1>Reset offsets</h1>
                \(content)
                """
            return .page(Page(title: "Reset offsets for \(name)", section: .groups, body: body))
        }
    }

    // MARK: Target selection

    /// The topics that the group consumes, including those without committed offsets.
    private static func topics(_ committed: [CommittedOffset], group: ConsoleGroupHandle) -> [String] {
        let topics = Set(committed.map(\.partition.topic))
        return topics.union(describe(group)?.topics(withOffsets: topics, history: try? group.history()) ?? []).sorted()
    }

    private static func describe(_ group: ConsoleGroupHandle) -> DescribedGroup? {
        try? group.userSession.perform { $0.describeGroup(group.coordinator.value, completion: $1) }
    }

    private static func form(_ query: Query, topics: [String], userSession: UserSession) -> Html {
        let chosen = topics.count == 1 ? topics : query.all("topic")
        let selectedMode = resetMode(query)
        func choice(_ kind: String, _ name: String, _ value: String, _ text: Html, isChosen: Bool) -> Html {
            let checkedAttribute: Html = isChosen ? " checked" : .none
            return
                """
                <label class=\"choice\"><input type=\"\(kind)\" name=\"\(name)\" \
                value=\"\(value)\"\(checkedAttribute)> \(text)</label>
                """
        }
        func target(_ value: String, _ text: Html) -> Html {
            choice("radio", "to", value, text, isChosen: selectedMode == value)
        }
        func field(_ name: String, _ title: String, _ placeholder: String) -> Html {
            "<input name=\"\(name)\" value=\"\(query[name])\" aria-label=\"\(title)\" placeholder=\"\(placeholder)\">"
        }
        // Put selected topics first so that truncation does not drop them.
        let shown = (topics.filter(chosen.contains) + topics.filter { !chosen.contains($0) }).prefix(maxCheckboxes)
        let names = QueueNames(Array(shown), userSession: userSession)
        let boxes = shown.sorted().map {
            choice("checkbox", "topic", $0, "\(names.text($0))", isChosen: chosen.contains($0))
        }
        let more: Html =
            topics.count > maxCheckboxes
            ? """
            <p class=\"hint\">The group consumes \(DisplayFormat.count(topics.count - maxCheckboxes)) more \
            topics. To select one, enter its name below.</p>
            """
            : .none
        return """
            <p>Select the topics and the position to reset to. You can review the changes before applying them.</p>
            <form class="stacked">
            \(FormField.hidden("name", value: query["name"]))
            \(FormField.hidden("preview", value: "1"))
            <fieldset><legend>Topics</legend>
            \(boxes.isEmpty ? ["<p>The group does not consume any topics yet.</p>"] : boxes)
            \(more)
            \(FormField(title: "Another topic", name: "other", value: query["other"]).html)
            \(FormField(title: "Only these partitions", name: "partition", value: query["partition"], placeholder: "all").html)
            </fieldset>
            <fieldset><legend>Reset to</legend>
            \(target("start", "Earliest (replay all records)"))
            \(target("end", "Latest (skip the backlog)"))
            \(target("time", "Timestamp (UTC) \(field("time", "Time in UTC", "-2h or 2026-11-21 09:41"))"))
            \(target("offset", "Offset \(field("offset", "Offset", "484")) (for example, just past a failing record)"))
            \(target("shift", "Shift by (negative to rewind) \(field("shift", "Records", "1 or -100"))"))
            </fieldset>
            <button>Preview changes</button>
            </form>
            """
    }

    /// The selected reset mode. If none is selected, the only mode whose field has a value.
    private static func resetMode(_ query: Query) -> String {
        let filledModes = ["time", "offset", "shift"].filter { !query[$0].isEmpty }
        return query["to"].isEmpty && filledModes.count == 1 ? filledModes[0] : query["to"]
    }

    /// Whether the URL specifies a reset mode and the value that it requires.
    private static func isChosen(_ query: Query) -> Bool {
        query.has("to") && (!["time", "offset", "shift"].contains(query["to"]) || !query[query["to"]].isEmpty)
    }

    // MARK: Preview

    private static func preview(_ request: PageRequest, committed: [CommittedOffset], group: ConsoleGroupHandle) throws
        -> Html
    {
        let moves = try moves(request.query, committed: committed, userSession: group.userSession)
        let described = describe(group)
        let names = QueueNames(moves.map(\.partition.topic), userSession: group.userSession)
        var table = Table(
            "Changes",
            columns: [.text("Partition"), .number("Current offset"), .number("New offset"), .number("Difference")])
        table.rows = moves.map { move in
            let (skipped, repeated) = move.position.change(to: move.to)
            let difference =
                skipped > 0
                ? "\(DisplayFormat.count(skipped)) skipped"
                : repeated > 0 ? "\(DisplayFormat.count(repeated)) replayed" : move.from.map { _ in "none" }
            return [
                "\(names.text(move.partition.topic)) \(move.partition.partition)",
                "\(move.from.map { DisplayFormat.count($0.rawValue) } ?? "none")",
                "\(DisplayFormat.count(move.to.rawValue))", "\(difference ?? "new")",
            ]
        }
        let (skipped, repeated) = OffsetChange.impact(of: moves)
        let changed = moves.filter { $0.from != $0.to }
        guard !changed.isEmpty else {
            return
                "\(Layout.note(.note, content: "The group is already at these offsets. Nothing would change."))\(table.html)"
        }
        return """
            <p>Nothing has been changed yet.</p>
            \(skipped > 0 ? Layout.note(.warning, content: "\(DisplayFormat.count(skipped, singular: "unread record")) will be skipped.") : .none)
            \(repeated > 0 ? Layout.note(.note, content: "\(DisplayFormat.count(repeated, singular: "record")) will be replayed.") : .none)
            \(table.html)
            \(described.map { warning($0) } ?? .none)
            <form method="post" action="?name=\(query: group.name)" class="actions" data-wait="Resetting offsets…">
            \(Layout.csrfField(group.userSession))
            <input type="hidden" name="moves" value="\(list(changed) { $0.to })">
            <input type="hidden" name="seen" value="\(list(changed) { $0.from })">
            <button>Reset \(DisplayFormat.count(changed.count, singular: "offset"))</button>
            <a class="button quiet" href="?\(request.query.with(("to", ""), ("preview", "")).text)">Change selection</a>
            </form>
            """
    }

    /// Encodes one line per partition offset, in the format that `offsets(in:)` parses.
    private static func list(_ moves: [OffsetChange], offset: (OffsetChange) -> Offset?) -> String {
        moves.compactMap { move in
            offset(move).map { "\(move.partition.partition) \($0.rawValue) \(move.partition.topic)" }
        }.joined(separator: "\n")
    }

    private static func offsets(in text: String) -> [OffsetToCommit] {
        text.split(whereSeparator: \.isNewline).compactMap { line in
            let parts = line.split(separator: " ", maxSplits: 2).map(String.init)
            guard parts.count == 3, let partition = Int32(parts[0]), let offset = Int64(parts[1]) else { return nil }
            return OffsetToCommit(TopicPartition(parts[2], partition), offset: Offset(offset))
        }
    }

    private static func warning(_ group: DescribedGroup) -> Html {
        guard !group.members.isEmpty else { return .none }
        return Layout.note(
            .warning,
            content: """
                The group has \(DisplayFormat.count(group.members.count, singular: "member")). Consumption pauses briefly
                and resumes from the new offsets. A member that does not release its partitions within
                \(TimeExpression.text(PausedGroup.waitLimit)) is removed from the group so that it does not block the others.
                It rejoins if it is still running.
                """)
    }

    private static func moves(_ query: Query, committed: [CommittedOffset], userSession: UserSession) throws
        -> [OffsetChange]
    {
        let other = query["other"]
        let topics = Set(query.all("topic") + (other.isEmpty ? [] : [other]))
        guard !topics.isEmpty else { throw PageError("Choose at least one topic.") }
        let partitionNumbers = try partitionNumbers(query["partition"])
        let partitions = try topics.sorted().flatMap { topic in
            try userSession.topic(topic).partitions.map(\.partition).filter { partitionNumbers?.contains($0) ?? true }
                .map {
                    TopicPartition(topic, $0)
                }
        }
        guard !partitions.isEmpty else { throw PageError("The selected topics do not have these partitions.") }
        guard partitions.count <= maxPartitions else {
            throw PageError(
                "You selected \(partitions.count) partitions, but the limit is \(maxPartitions). Select fewer topics.")
        }
        let current = Dictionary(committed.map { ($0.partition, $0.offset) }) { first, _ in first }
        let bounds = try userSession.bounds(of: partitions)
        let target = try target(query, partitions: partitions, userSession: userSession)
        return try partitions.sorted().map { partition in
            guard let bounds = bounds[partition] else {
                throw PageError("Partition \(partition) no longer exists.")
            }
            let position = ConsumerLagPosition(committed: current[partition], start: bounds.start, end: bounds.end)
            return OffsetChange(partition, position: position, target: target(partition, bounds))
        }
    }

    /// Parses a list of partition numbers. Returns nil for empty input, which means all partitions.
    private static func partitionNumbers(_ text: String) throws -> Set<Int32>? {
        guard !text.isEmpty else { return nil }
        let isSeparator = { (character: Character) in character == "," || character == " " }
        let partitionNumbers = text.split(whereSeparator: isSeparator).compactMap { Int32($0) }
        guard partitionNumbers.count == text.split(whereSeparator: isSeparator).count else {
            throw PageError("“\(text)” is not a valid partition list. Enter numbers such as 0, 3.")
        }
        return Set(partitionNumbers)
    }

    private typealias Target = (TopicPartition, PartitionBounds) -> OffsetChange.Target

    private static func target(_ query: Query, partitions: [TopicPartition], userSession: UserSession) throws -> Target
    {
        switch resetMode(query) {
        case "start": return { .offset($1.start) }
        case "end": return { .offset($1.end) }
        case "shift":
            guard let count = Int64(query["shift"]) else {
                throw PageError("Enter the number of records to shift by, such as 1 or -100.")
            }
            return { _, _ in .shift(count) }
        case "offset":
            guard let offset = Int64(query["offset"]), offset >= 0 else {
                throw PageError("Enter the offset to reset to, such as 484.")
            }
            return { _, _ in .offset(Offset(offset)) }
        case "time":
            guard let time = TimeExpression.time(query["time"], now: SystemClock().wallClock) else {
                throw PageError("Enter a time, such as -2h for two hours ago, or 2026-11-21 09:41 in UTC.")
            }
            let found = try userSession.offsets(partitions.map { ($0, .time(time)) })
            let offsets = Dictionary(found.map { ($0.partition, $0.offset) }) { first, _ in first }
            return { partition, _ in .listed(offsets[partition]) }
        default: throw PageError("Select a position to reset to.")
        }
    }

    // MARK: Applying the reset

    private static func apply(_ form: Query, group: ConsoleGroupHandle) throws -> PageResponse {
        let offsets = offsets(in: form.untrimmed("moves"))
        let previewedOffsets = Dictionary(Self.offsets(in: form.untrimmed("seen")).map { ($0.partition, $0.offset) }) {
            first, _ in
            first
        }
        guard !offsets.isEmpty, offsets.count <= maxPartitions else { throw PageError.incompleteForm }
        let history = try? group.history()
        var removed = 0
        var skippedCount = 0
        func change() throws {
            let current = previewedOffsets.isEmpty ? [] : try group.committed()
            let rest = offsets.filter { move in
                guard let from = previewedOffsets[move.partition], from < move.offset else { return true }
                return !current.contains { $0.partition == move.partition && $0.offset >= move.offset }
            }
            skippedCount = offsets.count - rest.count
            if !rest.isEmpty { try commit(rest, group: group) }
        }
        if let history, !history.isIdle, !history.isPaused {
            removed = try PausedGroup.withPause(group, change: change)
        } else {
            try change()
        }
        group.userSession.lagRateTracker.forget(group.name)
        return .redirect(
            "group?name=\(Query.encoded(group.name))&moved=\(offsets.count - skippedCount)"
                + (removed > 0 ? "&removed=\(removed)" : "")
                + (skippedCount > 0 ? "&passed=\(skippedCount)" : ""))
    }

    private static func commit(_ offsets: [OffsetToCommit], group: ConsoleGroupHandle) throws {
        if try group.userSession.resetOffsets(offsets, coordinator: group.coordinator) == .groupHasMembers {
            throw PageError(
                """
                The group has active members, which would overwrite the offsets. Stop them and try again. Nothing \
                was changed.
                """
            )
        }
    }
}

/// Pauses a group during an offset reset, because active members would overwrite the offsets.
enum PausedGroup {
    static let waitLimit: Duration = .seconds(30)

    /// Runs `change` while the group is paused. Returns the number of members removed for failing to revoke their
    /// partitions.
    static func withPause(_ group: ConsoleGroupHandle, change: () throws -> Void) throws -> Int {
        let fence = GroupFence(revocationTimeout: waitLimit, stalls: try group.lag().stalls)
        let pause = TemporaryPause(of: group.name, lasting: waitLimit + .seconds(30), from: SystemClock().wallClock)
        try pause.begin(group.userSession)
        let result = Result {
            guard case .idle(let removed) = try fence.awaitIdle(group.userSession, coordinator: group.coordinator)
            else {
                throw PageError(
                    """
                    The members did not release their partitions while the group was paused. No offsets were reset,
                    and the group has been resumed. Stop its consumers and try again.
                    """, status: 503)
            }
            try change()
            return removed.count
        }
        do throws(ClientError) {
            try pause.end(group.userSession)
        } catch {
            // Report the outcome of the reset first, since it matters more than the failure to resume.
            let outcome = (try? result.get()) == nil ? "No offsets were reset" : "The offsets were reset"
            throw PageError(
                "\(outcome), but the group is still paused: \(error). It will resume automatically within a minute.",
                status: 503)
        }
        return try result.get()
    }
}

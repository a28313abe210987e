// `martlet amqp import`: asks a broker what a file of definitions would do, prints this plan, and sends the file in small parts.

import AdminClient
import Basics
import Bytes
import Client
import CommandKit

struct DefinitionImport {
    static let spec = CommandSpec(
        name: "import", summary: "Take over the definitions of rabbitmqctl export_definitions.", arguments: "FILE",
        details: """
            Makes the virtual hosts, users with their passwords, rights, policies, exchanges, queues and bindings of the file; - is standard
            input. Nothing is deleted, and no queue or exchange is changed, so that it can be run again. The plan comes first:
              create, change  it will be done
              keep            it is there, as the file has it
              ignore          it means nothing to clients
              skip            it has no counterpart in Martlet, is wrong, or contradicts what is there
            The exit code is 1 if a step of the plan has failed, and with --strict also if one is skipped.

            The file may have comments, and commas before closing brackets. With -p the file of one virtual host goes into that one; of a
            file with several, only that one is taken, with its users.
            """,
        options: [
            OptionSpec("-p", "--vhost", value: "NAME", "Import into this virtual host only."),
            OptionSpec("--dry-run", "Print the plan, and change nothing."),
            OptionSpec("--strict", "Fail, and change nothing, if anything would be skipped."),
            OptionSpec("-v", "--verbose", "Print every step of the plan."), CommandSpec.yesOption, CommandSpec.outputOption,
        ],
        examples: [
            ("martlet amqp import definitions.json --dry-run", "see what has no counterpart"),
            ("rabbitmqctl export_definitions - | martlet amqp import - -y", "copy all definitions of a running RabbitMQ"),
        ]
    ) { arguments in
        var job = try DefinitionImport(arguments)
        try job.run()
    }

    /// Objects in one request, and in one that only asks for the plan.
    private static let partMax = 100
    private static let plannedMax = 500
    /// Steps of a list that are printed although they have nothing to say.
    private static let plainStepsMax = 20

    private struct Step {
        let list: String
        /// The place in its list; negative if it has none.
        var index = -1
        var host = ""
        var name = ""
        var action = "skip"
        var note = ""
        var line: Int?

        var isDue: Bool { action == "create" || action == "change" }
    }

    private let arguments: Arguments
    private let file: DefinitionFile
    private let session: Session
    private let isJson: Bool
    private var steps: [Step] = []

    private init(_ arguments: Arguments) throws {
        self.arguments = arguments
        isJson = try arguments.wantsJson()
        file = try DefinitionFile(path: arguments.only("FILE"), host: arguments.value("-p"))
        session = try Session(arguments, usualTimeout: .seconds(60))
    }

    private func count(_ action: String) -> Int { steps.count { $0.action == action } }

    private mutating func run() throws {
        for note in file.notes { session.printDiagnostic(note) }
        steps = try plan() + file.unknownKeys.map { Step(list: $0.name, note: $0.note, line: $0.line) }
        let (dueCount, skippedCount) = (steps.count(where: \.isDue), count("skip"))
        let isRefused = skippedCount > 0 && arguments.has("--strict")
        let endsWithPlan = isRefused || dueCount == 0 || arguments.has("--dry-run")
        if !isJson { try printPlan() } else if endsWithPlan { try printSteps(steps) }
        if isRefused { throw Failure("\(counted(skippedCount, "definition")) would be skipped; nothing was changed") }
        let skipped = skippedCount == 0 ? "" : "; \(skippedCount) skipped"
        guard !endsWithPlan else {
            session.printDiagnostic(
                "\(dueCount == 0 ? "nothing" : "\(dueCount)") to create or change\(skipped); nothing was changed")
            return
        }
        try arguments.confirm("Create \(count("create")) and change \(count("change")) definitions?")
        try carryOut()
        let failed = steps.filter { $0.action == "fail" }
        if isJson || !failed.isEmpty { try printSteps(isJson ? steps : failed, after: "\n") }
        let summary = "created \(count("create")) and changed \(count("change")) definitions\(skipped)"
        guard failed.isEmpty else { throw Failure("\(summary); \(failed.count) failed, which another run tries again") }
        session.printDiagnostic(summary)
    }

    /// A part of the bindings goes with the exchanges and queues that it names, so that the broker knows whether they will be there.
    private func plan() throws -> [Step] {
        var (found, usedHosts) = ([Step](), [Step]())
        for list in DefinitionFile.listNames {
            let objects = file.lists[list] ?? []
            for start in stride(from: 0, to: objects.count, by: DefinitionImport.plannedMax) {
                let part = Array(objects[start...].prefix(DefinitionImport.plannedMax))
                for var step in try send((list == "bindings" ? file.ends(of: part) : [:]).merging([list: part]) { $1 }, "plan") {
                    if step.index < 0, !usedHosts.contains(where: { $0.name == step.name }) { usedHosts.append(step) }
                    guard step.list == list, step.index >= 0 else { continue }
                    (step.line, step.index) = (file.line(of: list, start + step.index), start + step.index)
                    found.append(step)
                }
            }
        }
        let named = Set(found.filter { $0.list == "vhosts" && $0.action != "skip" }.map(\.name))
        return usedHosts.filter { !named.contains($0.name) } + found
    }

    private func send(_ lists: [String: [JsonValue]], _ mode: String) throws -> [Step] {
        let path = ["definitions"] + (file.target.map { [$0] } ?? [])
        return try session.send(.post, path, file.body(lists), query: [(mode, "true")]).items.map { row in
            let (list, index) = (row.text(of: "list"), Int(row["index"]?.integer ?? -1))
            return Step(
                list: list, index: index, host: row.text(of: "vhost"), name: row.text(of: "name"), action: row.text(of: "action"),
                note: row.text(of: "note"))
        }
    }

    /// A virtual host that the file only uses is made with the first part that needs it.
    private mutating func carryOut() throws {
        let due = steps.indices.filter { steps[$0].isDue && steps[$0].index >= 0 }
        var rest = due[...]
        while let first = rest.first {
            let list = steps[first].list
            let part = Array(rest.prefix(DefinitionImport.partMax).prefix { steps[$0].list == list })
            let (objects, doneCount) = (file.lists[list] ?? [], due.count - rest.count)
            let results: [Step]
            do {
                results = try send([list: part.map { objects[steps[$0].index] }], "report")
            } catch {
                Diagnostics.print("stopped after \(doneCount) of \(due.count) steps; run the command again to do the rest")
                throw error
            }
            // What the plan has allowed may contradict an earlier part, or need one that has failed.
            for result in results where result.action == "fail" || result.action == "skip" {
                let planned = steps.firstIndex { $0.list == result.list && $0.index < 0 && $0.name == result.name }
                guard let place = part.indices.contains(result.index) ? part[result.index] : planned else { continue }
                (steps[place].action, steps[place].note) = ("fail", result.note)
            }
            rest = rest.dropFirst(part.count)
            let reached = doneCount + part.count
            if reached / 1000 > doneCount / 1000 { session.printDiagnostic("\(reached) of \(due.count) steps are done") }
        }
    }

    // MARK: Output

    /// What needs attention comes last, where it stays on the screen.
    private func printPlan() throws {
        var plainCounts: [String: Int] = [:]
        let shown = steps.filter { step in
            guard !arguments.has("-v"), step.action != "skip", step.action != "change" else { return true }
            guard step.action != "ignore" else { return false }
            guard step.note.isEmpty, step.action == "create" else { return !step.note.isEmpty }
            plainCounts[step.list, default: 0] += 1
            return plainCounts[step.list, default: 0] <= DefinitionImport.plainStepsMax
        }
        let actions = ["create", "change", "keep", "ignore", "skip"]
        var table = TextTable()
        table.headings = ["LIST"] + actions.map { $0.uppercased() }
        for list in steps.map(\.list) where !table.rows.contains(where: { $0[0] == list }) {
            table.rows.append([list] + actions.map { action in "\(steps.count { $0.list == list && $0.action == action })" })
        }
        try TextTable.printText(table.text(withHeadings: true))
        let hiddenCount = plainCounts.values.reduce(0) { $0 + max(0, $1 - DefinitionImport.plainStepsMax) }
        let (skipped, others) = (shown.filter { $0.action == "skip" }, shown.filter { $0.action != "skip" })
        if !others.isEmpty { try printSteps(others, after: "\n") }
        if hiddenCount > 0 { try TextTable.printText("and \(hiddenCount) more to create; -v prints all\n") }
        if !skipped.isEmpty { try printSteps(skipped, after: "\nNot imported:\n") }
    }

    private func printSteps(_ rows: [Step], after heading: String = "") throws {
        func orDash(_ text: String) -> String { text.isEmpty ? "-" : text }
        if !isJson { try TextTable.printText(heading) }
        try Listing(
            rows, .both("ACTION", "action") { .string($0.action) }, .both("LIST", "list") { .string($0.list) },
            .both("VHOST", "vhost", { .string($0.host) }, cell: { orDash($0.host) }),
            .both("NAME", "name", { .string($0.name) }, cell: { orDash($0.name) }),
            .both("LINE", "line") { .optional($0.line.map(Int64.init)) },
            .both("NOTE", "note", { .string($0.note) }, cell: { orDash($0.note) })
        ).print(arguments)
    }
}

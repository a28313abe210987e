// Finds the command that the arguments name, runs it, or prints help.

import Basics
import Bytes
package import CommandKit
import Reactor

package struct CommandTable: Sendable {
    let all: [CommandSpec]

    /// `commands` in the order of the help; `completion` is added.
    package init(_ commands: [CommandSpec]) { all = commands + [CompletionCommand.spec(for: commands)] }

    /// Runs the command that `words` begin with and returns its exit code.
    package func run(_ words: [String], revision: String) -> Int32 {
        guard let first = words.first else {
            Diagnostics.print(Help.overview(all))
            return Failure.Code.usage.rawValue
        }
        switch first {
        case "--help", "-h", "help": return help(Array(words.dropFirst()))
        case "--version", "-V", "version": return version(words, revision: revision)
        default: break
        }
        guard let command = all.first(where: { $0.isCalled(first) }) else {
            return complain([], "unknown command '\(first)'" + hint(words[...], all))
        }
        return run(command, path: [command.name], words.dropFirst())
    }

    /// Returns what to write instead of `words`, the first of which is none of `commands`.
    private func hint(_ words: ArraySlice<String>, _ commands: [CommandSpec], _ path: [String] = []) -> String {
        let word = words.first ?? ""
        if let command = Arguments.kcatModes[word] { return "; martlet \(command) does what kcat does with it" }
        if let command = OtherTools.replacement(for: path + words) { return "; martlet \(command) does that" }
        let help = (["martlet"] + path + ["--help"]).joined(separator: " ")
        return closest(to: word, commands.map(\.name)).map { "; did you mean \($0)?" } ?? "; see \(help)"
    }

    private func run(_ command: CommandSpec, path: [String], _ words: ArraySlice<String>) -> Int32 {
        guard command.run == nil else { return call(command, path: path, words) }
        guard let first = words.first, !["-h", "--help"].contains(first) else {
            let text = Help.text(command, path: path)
            guard words.isEmpty else { return show(text) }
            Diagnostics.print(text)
            return Failure.Code.usage.rawValue
        }
        guard let sub = command.subcommands.first(where: { $0.isCalled(first) }) else {
            return complain(path, "unknown subcommand '\(first)'" + hint(words, command.subcommands, path))
        }
        return run(sub, path: path + [sub.name], words.dropFirst())
    }

    private func call(_ command: CommandSpec, path: [String], _ words: ArraySlice<String>) -> Int32 {
        do throws(UsageError) {
            let arguments = try Arguments(command, path: path, words)
            if arguments.wantsHelp { return show(Help.text(command, path: path)) }
            if command.arguments.isEmpty, !command.takesUnlistedArgument { try arguments.requireAtMost(0) }
            return try run(command, path: path, arguments)
        } catch {
            return complain(path, "\(error)\nTry: martlet \(path.joined(separator: " ")) --help")
        }
    }

    private func run(_ command: CommandSpec, path: [String], _ arguments: Arguments) throws(UsageError) -> Int32 {
        do {
            return try command.run?(arguments) ?? 0
        } catch let error as UsageError {
            throw error
        } catch {
            Diagnostics.print("martlet \(path.joined(separator: " ")): \(Advice(arguments).text(of: error))")
            return Failure.exitCode(of: error)
        }
    }

    private func complain(_ path: [String], _ reason: String) -> Int32 {
        Diagnostics.print("\((["martlet"] + path).joined(separator: " ")): \(reason)")
        return Failure.Code.usage.rawValue
    }

    private func show(_ text: String) -> Int32 {
        try? TextTable.printText(text)
        return 0
    }

    private func help(_ words: [String]) -> Int32 {
        guard let first = words.first, var command = all.first(where: { $0.isCalled(first) }) else {
            return show(Help.overview(all))
        }
        var path = [command.name]
        for word in words.dropFirst() {
            guard let sub = command.subcommands.first(where: { $0.isCalled(word) }) else { break }
            command = sub
            path.append(sub.name)
        }
        return show(Help.text(command, path: path))
    }

    private func version(_ words: [String], revision: String) -> Int32 {
        let isJson = words.contains("json") || words.contains("-o=json") || words.contains("--output=json")
        guard !isJson else {
            return show(Json.object([("version", .string(programVersion)), ("revision", .string(revision))]).text + "\n")
        }
        return show("martlet \(programVersion)\(revision.isEmpty ? "" : " (\(revision))")\n")
    }
}

// Dispatches a command line to its command, and handles help, version and usage errors.

import Basics
import Bytes
package import CommandKit
import Reactor

package struct CommandTable: Sendable {
    let all: [CommandSpec]

    /// `commands` are listed in the help in this order. The `completion` command is appended.
    package init(_ commands: [CommandSpec]) { all = commands + [CompletionCommand.spec(for: commands)] }

    /// Runs the command named by the leading `tokens` and returns its exit code.
    package func run(_ tokens: [String], revision: String) -> Int32 {
        guard let first = tokens.first else {
            Diagnostics.print(Help.overview(all))
            return Failure.Code.usage.rawValue
        }
        switch first {
        case "--help", "-h", "help": return help(Array(tokens.dropFirst()))
        case "--version", "-V", "version": return version(tokens, revision: revision)
        default: break
        }
        guard let command = all.first(where: { $0.hasName(first) }) else {
            return reportUsageError([], reason: "unknown command '\(first)'" + hint(tokens[...], commands: all))
        }
        return run(command, path: [command.name], tokens: tokens.dropFirst())
    }

    /// Returns a suggestion for a command line whose first token matches none of `commands`.
    private func hint(_ tokens: ArraySlice<String>, commands: [CommandSpec], path: [String] = []) -> String {
        let token = tokens.first ?? ""
        if let command = Arguments.kcatModes[token] {
            return "; the equivalent of this kcat mode is martlet \(command)"
        }
        if let command = OtherTools.replacement(for: path + tokens) { return "; use martlet \(command) instead" }
        let help = (["martlet"] + path + ["--help"]).joined(separator: " ")
        return closest(to: token, known: commands.map(\.name)).map { "; did you mean \($0)?" } ?? "; see \(help)"
    }

    private func run(_ command: CommandSpec, path: [String], tokens: ArraySlice<String>) -> Int32 {
        guard command.run == nil else { return parseAndRun(command, path: path, tokens: tokens) }
        guard let first = tokens.first, !["-h", "--help"].contains(first) else {
            let text = Help.text(command, path: path)
            guard tokens.isEmpty else { return show(text) }
            Diagnostics.print(text)
            return Failure.Code.usage.rawValue
        }
        guard let sub = command.subcommands.first(where: { $0.hasName(first) }) else {
            return reportUsageError(
                path, reason: "unknown subcommand '\(first)'" + hint(tokens, commands: command.subcommands, path: path))
        }
        return run(sub, path: path + [sub.name], tokens: tokens.dropFirst())
    }

    private func parseAndRun(_ command: CommandSpec, path: [String], tokens: ArraySlice<String>) -> Int32 {
        do throws(UsageError) {
            let arguments = try Arguments(command, path: path, tokens: tokens)
            if arguments.wantsHelp { return show(Help.text(command, path: path)) }
            if command.arguments.isEmpty, !command.takesUnlistedArgument { try arguments.requireAtMost(0) }
            return try run(command, path: path, arguments: arguments)
        } catch {
            return reportUsageError(path, reason: "\(error)\nTry: martlet \(path.joined(separator: " ")) --help")
        }
    }

    private func run(_ command: CommandSpec, path: [String], arguments: Arguments) throws(UsageError) -> Int32 {
        do {
            return try command.run?(arguments) ?? 0
        } catch let error as UsageError {
            throw error
        } catch {
            Diagnostics.print("martlet \(path.joined(separator: " ")): \(ErrorAdvice(arguments).text(of: error))")
            return Failure.exitCode(of: error)
        }
    }

    private func reportUsageError(_ path: [String], reason: String) -> Int32 {
        Diagnostics.print("\((["martlet"] + path).joined(separator: " ")): \(reason)")
        return Failure.Code.usage.rawValue
    }

    private func show(_ text: String) -> Int32 {
        try? TextTable.printText(text)
        return 0
    }

    private func help(_ tokens: [String]) -> Int32 {
        guard let first = tokens.first, var command = all.first(where: { $0.hasName(first) }) else {
            return show(Help.overview(all))
        }
        var path = [command.name]
        for token in tokens.dropFirst() {
            guard let sub = command.subcommands.first(where: { $0.hasName(token) }) else { break }
            command = sub
            path.append(sub.name)
        }
        return show(Help.text(command, path: path))
    }

    private func version(_ tokens: [String], revision: String) -> Int32 {
        let isJson = tokens.contains("json") || tokens.contains("-o=json") || tokens.contains("--output=json")
        guard !isJson else {
            return show(
                Json.object([("version", .string(programVersion)), ("revision", .string(revision))]).encoded + "\n")
        }
        return show("martlet \(programVersion)\(revision.isEmpty ? "" : " (\(revision))")\n")
    }
}

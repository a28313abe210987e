// The generator's command-line interface. Output files are rewritten only if their content changes.
//
// - `--generate <input and output files>` generates the named Swift files from the schemas and the error code table.
// - `--lock <schema files>` prints the contents of `Protocol/evolution.lock` to stdout.

import Foundation
import ProtocolSchema

func fail(_ text: String) -> Never {
    FileHandle.standardError.write(Data((text + "\n").utf8))
    exit(1)
}

func read(_ path: String) -> String {
    guard let data = FileManager.default.contents(atPath: path) else { fail("\(path): error: cannot be read") }
    return String(decoding: data, as: UTF8.self)
}

func write(_ text: String, to path: String) {
    let data = Data(text.utf8)
    if FileManager.default.contents(atPath: path) == data { return }
    if !FileManager.default.createFile(atPath: path, contents: data) { fail("\(path): error: cannot be written") }
}

/// Parses and validates the schema files.
func load(_ paths: [String]) -> [(path: String, messages: [Message])] {
    do throws(SchemaError) {
        var files: [(path: String, messages: [Message])] = []
        for path in paths.sorted() { files.append((path, try Parser.parse(read(path), file: path))) }
        try Validation.check(files.flatMap(\.messages))
        return files
    } catch {
        fail("\(error)")
    }
}

/// Writes the Swift files among `paths`. The name of each one selects its content: a schema of that name, or an index.
func generate(_ paths: [String]) {
    let schemas = load(paths.filter { $0.hasSuffix(".schema") })
    let messages = schemas.flatMap(\.messages)
    for output in paths where output.hasSuffix(".swift") {
        switch URL(fileURLWithPath: output).deletingPathExtension().lastPathComponent {
        case "ApiKey": write(IndexEmitter.apiKeys(messages), to: output)
        case "MetadataRecord": write(IndexEmitter.metadataRecord(messages), to: output)
        case "Messages": write(IndexEmitter.messageTypes(messages), to: output)
        case "ErrorCode+Table":
            guard let table = paths.first(where: { $0.hasSuffix(".tsv") }) else {
                fail("\(output): error: no error code table")
            }
            guard let text = ErrorCodeEmitter.emit(read(table)) else {
                fail("\(table): error: every line needs five fields")
            }
            write(text, to: output)
        case let name:
            guard let schema = schemas.first(where: { $0.path.hasSuffix("/\(name).schema") }) else {
                fail("\(output): error: there is no schema named \(name)")
            }
            let source = schema.path.split(separator: "/").suffix(2).joined(separator: "/")
            write(FileEmitter.emit(schema.messages, source: source), to: output)
        }
    }
}

@main
enum GeneratorCommand {
    static func main() {
        let arguments = Array(CommandLine.arguments.dropFirst())
        if arguments.first == "--generate", arguments.count > 2 {
            generate(Array(arguments.dropFirst()))
        } else if arguments.first == "--lock", arguments.count > 1 {
            print(EvolutionLock.text(of: load(Array(arguments.dropFirst())).flatMap(\.messages)), terminator: "")
        } else {
            fail("usage: ProtocolGenerator --generate <files> | --lock <files>")
        }
    }
}

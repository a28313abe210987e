// Checks of the source tree: imports, unsafe code, trapping conversions, and the paths that the documentation names.

import Foundation
import Testing

@Suite struct SourceTreeTests {
    /// The rows of the layer table in Package.swift, lowest module first: a module, then its direct dependencies.
    private static let rows: [[String]] = Tree.lines("Package.swift")
        .drop { !$0.hasPrefix("let layers:") }.prefix { $0 != "]" }.filter { $0.contains("\": [") }
        .map { row in row.split { !$0.isLetter && !$0.isNumber }.map(String.init) }

    private static let modules = Dictionary(uniqueKeysWithValues: rows.map { ($0[0], Array($0.dropFirst())) })

    /// Modules of the toolchain, and the modules that may import them.
    private static let toolchain: [String: Set<String>] = [
        "Synchronization": [
            "Authorization", "Basics", "Bytes", "Environment", "Security", "Log", "Quotas", "Partitions", "Reactor",
            "Groups", "MetadataService", "ReplicaManagement",
            "KafkaApi", "DelayedDelivery", "Tiering", "S3", "KafkaAdminApi",
            "Broker", "Monitoring", "HttpServerIO", "Console", "HttpEndpoints",
            "ClientCore", "Records", "KafkaConnection", "Commands", "martlet", "MartletClient", "ShareGroups",
            "Listeners", "Amqp", "DataPath",
            "CommandKit", "RecordCommands",
        ],
        "Glibc": ["Reactor", "HttpServerIO"],
    ]

    @Test func `a module imports only what the table allows`() {
        for file in Tree.swift("Sources") {
            guard Self.modules[file.module] != nil else {
                Issue.record("\(file.path) is in a module that the table does not have")
                continue
            }
            let allowed = Self.allowed(file.module)
            for name in file.imports where !allowed.contains(name) {
                Issue.record("\(file.path) imports \(name)")
            }
        }
    }

    @Test func `the log and what a broker does with it know nothing of Kafka's messages`() {
        for file in Tree.swift("Sources") where ["Log", "Partitions", "Records", "DataPath"].contains(file.module) {
            #expect(
                Set(file.imports).isDisjoint(with: ["KafkaProtocolCore", "KafkaProtocol"]),
                "\(file.path) imports Kafka's messages")
        }
    }

    @Test func `no module depends on a later module or layer`() {
        let order = Self.rows.map { $0[0] }
        for (index, row) in Self.rows.enumerated() {
            #expect(Set(row.dropFirst()).isDisjoint(with: order[index...]), "\(row[0]) depends on a later module")
        }
    }

    @Test func `the architecture guide describes each module`() {
        let guide = Tree.lines("Docs/architecture.md").joined()
        for module in Self.modules.keys { #expect(guide.contains("| `\(module)` |"), "\(module) is missing") }
    }

    private static func allowed(_ module: String) -> Set<String> {
        var found: Set<String> = []
        var open = modules[module] ?? []
        while !open.isEmpty {
            let next = open.removeLast()
            if found.insert(next).inserted, let more = modules[next] {
                // C modules are for the modules that list them.
                open += more.filter { modules[$0] != nil }
            }
        }
        return found.union(toolchain.filter { $0.value.contains(module) }.keys)
    }

    /// Both callers add the port to the table that the startup log and `martlet doctor` print.
    @Test func `only registered listeners open ports`() {
        let opening = Tree.swift("Sources").filter { file in
            !["Reactor", "HttpServerIO", "Security"].contains(file.module)
                && file.lines.contains {
                    $0.contains("HttpServer(") || $0.contains(".listen(") && !$0.contains(".listen()")
                }
        }
        #expect(
            opening.map(\.path) == [
                "Sources/App/HttpEndpoints/AdminServer.swift", "Sources/Node/Listeners/Listeners.swift",
            ])
    }

    @Test func `every declared setting is in its file's list`() {
        let files = Tree.swift("Sources/Base/Configuration/Keys")
        #expect(!files.isEmpty)
        for file in files {
            let words = file.lines.flatMap { $0.split(separator: " ") }
            let declared = words.indices.filter { words[$0].hasPrefix("Setting<") }.map { "\(words[$0 - 2]).key," }
            #expect(declared == words.filter { $0.hasSuffix(".key,") }.map(String.init), "\(file.path)")
        }
    }

    @Test func `tests build for release, too`() {
        for file in Tree.swift("Tests") {
            #expect(!file.lines.contains { $0.hasPrefix("@" + "testable") }, "\(file.path) needs a debug build")
        }
    }

    @Test func `every file of the sources says what it owns`() {
        for file in Tree.swift("Sources") where !file.path.hasSuffix("Package.swift") {
            #expect(file.lines.first?.hasPrefix("//") ?? false, "\(file.path) has no head comment")
        }
    }

    /// What may stand nowhere in the sources, and the modules where it may after all.
    private static let banned: [(text: String, modules: Set<String>)] = [
        ("try" + "! ", []), ("fatal" + "Error(", []), ("@unchecked " + "Sendable", ["Basics", "Reactor"]),
        ("import " + "Foundation", []), ("import " + "Dispatch", []), ("Task" + ".sleep", []), ("TO" + "DO", []),
        ("FIX" + "ME", []), ("internal " + "import", []),
    ]

    @Test func `banned words stand nowhere`() {
        for file in Tree.swift("Sources") {
            for (index, line) in file.lines.enumerated() {
                for (text, modules) in Self.banned where line.contains(text) && !modules.contains(file.module) {
                    Issue.record("\(file.path):\(index + 1) has \(text)")
                }
            }
        }
    }

    @Test func `unsafe code stays in the modules that are for it`() {
        for file in Tree.swift("Sources")
        where !["Bytes", "Reactor", "Security", "HttpClientIO", "HttpServerIO"].contains(file.module) {
            if file.module == "Records", file.path.contains("/Compression/") { continue }
            // Each wraps a library.
            if file.path == "Sources/Coordination/Groups/Consumer/Xxh3.swift" { continue }
            if file.path == "Sources/Storage/S3/Digest.swift" { continue }
            if file.path == "Sources/App/martlet/Build.swift" { continue }
            if file.path == "Sources/Base/Patterns/NamePattern.swift" { continue }
            if file.path == "Sources/Base/Patterns/JavaPattern.swift" { continue }
            for (index, line) in file.lines.enumerated() {
                let code = line.split(separator: "//", maxSplits: 1, omittingEmptySubsequences: false)[0]
                // What is said in texts is no code; every other part between quotation marks is one.
                let parts = code.split(separator: "\"", omittingEmptySubsequences: false).enumerated()
                let words = parts.filter { $0.offset.isMultiple(of: 2) }.flatMap { part in
                    part.element.split { !$0.isLetter && $0 != "_" }
                }
                #expect(!words.contains { $0 == "unsafe" }, "\(file.path):\(index + 1) is unsafe")
            }
        }
    }

    /// `Int32(x)` ends the process when `x` does not fit, and `x` may come from a client, a peer or a disk. The other
    /// initializers say what happens then. Literals fit, and a text that is no number gives nil.
    @Test func `a conversion to fewer bits says what happens to numbers that do not fit`() throws {
        let conversion = try NSRegularExpression(
            pattern:
                #"(?<![\w.])U?Int(8|16|32)(\.init\)|\((?!exactly:|clamping:|truncatingIfNeeded:|bitPattern:|ascii:|-?[0-9_x]+\)))"#
        )
        for file in Tree.swift("Sources") {
            for (index, line) in file.lines.enumerated() {
                let code = line.components(separatedBy: "//")[0]
                let found = conversion.matches(in: code, range: NSRange(code.startIndex..., in: code)).contains {
                    match in
                    guard let range = Range(match.range, in: code), !code[range].hasSuffix(".init)") else {
                        return true
                    }
                    let next = file.lines.dropFirst(index + 1).first ?? ""
                    if range.upperBound == code.endIndex {
                        // The formatter has moved the argument, with its label, to the next line.
                        let joined = String(code[range]) + next.trimmingCharacters(in: .whitespaces)
                        let whole = NSRange(joined.startIndex..., in: joined)
                        if conversion.firstMatch(in: joined, range: whole) == nil { return false }
                    }
                    return !Self.isParsing(code[..<range.lowerBound], code[range.upperBound...], next: next)
                }
                #expect(!found, "\(file.path):\(index + 1) may trap: \(line.trimmingCharacters(in: .whitespaces))")
            }
        }
    }

    /// Whether a conversion between two parts of a line gives an optional, as only that of a text does: the compiler
    /// takes no other where nil is expected.
    private static func isParsing(_ before: Substring, _ after: Substring, next: String) -> Bool {
        let start = before.split(separator: " ").first ?? ""
        let isCondition = ["guard", "if", "while", "}"].contains(start) || after.hasSuffix(",") || after.hasSuffix("{")
        let isBound = before.hasSuffix(" = ") && before.split(separator: " ").dropLast(2).last == "let"
        if isBound, isCondition || next.drop(while: { $0 == " " }).hasPrefix("else") { return true }
        if before.contains(".split(") || before.hasSuffix("flatMap { ") || before.hasSuffix("flatMap({ ") {
            return true
        }
        var depth = 1
        let end = after.firstIndex { character in
            depth += character == "(" ? 1 : character == ")" ? -1 : 0
            return depth == 0
        }
        guard let end else { return false }
        let rest = after[after.index(after: end)...]
        return rest.hasPrefix(" ??") || rest.hasPrefix(" != nil") || after[..<end].contains("radix:")
    }

    @Test func `paths that the documentation names exist`() {
        let documents = Tree.files("Docs", ["md"]) + Tree.files("Protocol", ["md"])
        for document in documents + [SourceFile(path: "README.md", lines: Tree.lines("README.md"))] {
            for path in document.lines.flatMap(Self.paths) {
                let url = Tree.root.appendingPathComponent(path)
                #expect(FileManager.default.fileExists(atPath: url.path), "\(document.path) names \(path)")
            }
        }
    }

    /// Names in backticks that begin with a top-level folder.
    private static func paths(in line: String) -> [String] {
        line.split(separator: "`", omittingEmptySubsequences: false).enumerated().compactMap { index, part in
            guard index % 2 == 1, !part.contains(" "), !part.contains("*"), !part.contains("<") else { return nil }
            let isPath = ["Sources/", "Tests/", "Docs/", "Tools/", "Protocol/"].contains { part.hasPrefix($0) }
            return isPath ? String(part) : nil
        }
    }
}

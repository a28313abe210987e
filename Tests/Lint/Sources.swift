// Reads the source tree for the lint tests.

import Foundation

/// A project file, with its path relative to the repository root.
struct SourceFile {
    var path: String
    var lines: [String]

    /// `Sources/Storage/Log/Segments/Segment.swift` is in the module `Log`.
    var module: String { path.split(separator: "/").dropFirst(2).first.map(String.init) ?? "" }

    /// Modules named in import declarations.
    var imports: [String] {
        lines.filter { $0.contains("import") }.compactMap { line in
            let tokens = line.split(separator: " ").map(String.init)
            guard let index = tokens.firstIndex(of: "import"), index <= 2, !line.hasPrefix("//"),
                tokens.count > index + 1
            else { return nil }
            let isDeclaration = tokens[..<index].allSatisfy {
                ["public", "package", "internal", "private", "fileprivate"].contains($0) || $0.hasPrefix("@")
            }
            return isDeclaration ? tokens[index + 1] : nil
        }
    }
}

enum Tree {
    static let root = URL(fileURLWithPath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
        .deletingLastPathComponent()

    static let sources = swift("Sources")

    /// Files under `directory` with one of the extensions, sorted by path.
    static func files(_ directory: String, _ extensions: Set<String>) -> [SourceFile] {
        let base = root.appendingPathComponent(directory)
        guard let walker = FileManager.default.enumerator(atPath: base.path) else { return [] }
        var found: [SourceFile] = []
        for case let path as String in walker where extensions.contains((path as NSString).pathExtension) {
            guard !path.contains(".build/"),
                let text = try? String(contentsOf: base.appendingPathComponent(path), encoding: .utf8)
            else { continue }
            let lines = text.split(separator: "\n", omittingEmptySubsequences: false).map(String.init)
            found.append(SourceFile(path: directory + "/" + path, lines: lines))
        }
        return found.sorted { $0.path < $1.path }
    }

    /// The non-empty lines of a file, or an empty array if the file is missing.
    static func lines(_ path: String) -> [String] {
        let text = (try? String(contentsOf: root.appendingPathComponent(path), encoding: .utf8)) ?? ""
        return text.split(separator: "\n").map(String.init)
    }

    static func swift(_ directory: String) -> [SourceFile] { files(directory, ["swift"]) }
}

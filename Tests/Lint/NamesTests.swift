// Finds unused declarations.

import Foundation
import Testing

@Suite struct NamesTests {
    private struct Declaration {
        var name: String
        var place: String
    }

    private static func code(_ line: String) -> Substring {
        guard let comment = line.range(of: "//"), !line[..<comment.lowerBound].contains("\"") else { return line[...] }
        return line[..<comment.lowerBound]
    }

    private static func words(_ text: some StringProtocol) -> [Substring] {
        text.split { !$0.isLetter && !$0.isNumber && $0 != "_" }.map { Substring($0) }
    }

    /// Functions, properties and types that the sources declare.
    private static func declarations(of file: SourceFile) -> [Declaration] {
        let keywords: Set<Substring> = ["func", "var", "let", "struct", "enum", "class", "protocol", "typealias"]
        return file.lines.enumerated().flatMap { index, line -> [Declaration] in
            // Markup has classes, too.
            guard !line.contains("override "), !line.contains("@_cdecl"), !line.contains("class=") else { return [] }
            let words = words(code(line))
            guard let keyword = words.firstIndex(where: keywords.contains), keyword + 1 < words.count,
                !["in", "if", "guard", "while", "case", "for"].contains(words[0])
            else { return [] }
            return [Declaration(name: String(words[keyword + 1]), place: "\(file.path):\(index + 1)")]
        }
    }

    /// What the standard library calls.
    private static let called: Set<String> = ["_", "appendLiteral", "debugDescription", "underestimatedCount"]

    @Test func `every declaration is used`() {
        var uses: [Substring: Int] = [:]
        for file in Tree.swift("Sources") + Tree.swift("Tests") + Tree.swift("Tools") {
            for line in file.lines { for word in Self.words(Self.code(line)) { uses[word, default: 0] += 1 } }
        }
        // What only generated code calls is in these two.
        for file in Tree.swift("Sources") where !["KafkaProtocolCore", "Bytes"].contains(file.module) {
            for declaration in Self.declarations(of: file) where !Self.called.contains(declaration.name) {
                #expect(
                    uses[Substring(declaration.name)] != 1,
                    "\(declaration.place) declares \(declaration.name), which nothing uses"
                )
            }
        }
    }
}

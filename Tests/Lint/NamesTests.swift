// Finds unused declarations.

import Foundation
import Testing

@Suite struct NamesTests {
    private struct Declaration {
        var name: String
        var location: String
    }

    private static func code(_ line: String) -> Substring {
        guard let comment = line.range(of: "//"), !line[..<comment.lowerBound].contains("\"") else { return line[...] }
        return line[..<comment.lowerBound]
    }

    private static func tokens(_ text: some StringProtocol) -> [Substring] {
        text.split { !$0.isLetter && !$0.isNumber && $0 != "_" }.map { Substring($0) }
    }

    /// The functions, properties and types declared in a file.
    private static func declarations(of file: SourceFile) -> [Declaration] {
        let keywords: Set<Substring> = ["func", "var", "let", "struct", "enum", "class", "protocol", "typealias"]
        return file.lines.enumerated().flatMap { index, line -> [Declaration] in
            // Skip HTML class attributes, which look like class declarations.
            guard !line.contains("override "), !line.contains("@_cdecl"), !line.contains("class=") else { return [] }
            let tokens = tokens(code(line))
            guard let keyword = tokens.firstIndex(where: keywords.contains), keyword + 1 < tokens.count,
                !["in", "if", "guard", "while", "case", "for"].contains(tokens[0])
            else { return [] }
            return [Declaration(name: String(tokens[keyword + 1]), location: "\(file.path):\(index + 1)")]
        }
    }

    /// Names that are used implicitly or only by the standard library.
    private static let implicitlyUsed: Set<String> = ["_", "appendLiteral", "debugDescription", "underestimatedCount"]

    @Test func `every declaration is used`() {
        var uses: [Substring: Int] = [:]
        for file in Tree.sources + Tree.swift("Tests") + Tree.swift("Tools") {
            for line in file.lines { for token in Self.tokens(Self.code(line)) { uses[token, default: 0] += 1 } }
        }
        // Skip the two modules with declarations that only generated code uses.
        for file in Tree.sources where !["KafkaProtocolCore", "Bytes"].contains(file.module) {
            for declaration in Self.declarations(of: file) where !Self.implicitlyUsed.contains(declaration.name) {
                #expect(
                    uses[Substring(declaration.name)] != 1,
                    "\(declaration.location) declares \(declaration.name), which nothing uses"
                )
            }
        }
    }
}

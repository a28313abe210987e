// The types that every handler has: a reader finds all that they can do in a few files beside each other.

import Foundation
import Testing

@Suite struct ExtensionTests {
    /// A call has at most three files beside its own, and a shard none.
    @Test(arguments: [("Call", 3), ("Shard", 0)])
    func `a type that every handler has is extended only in files that bear its name`(type: String, filesMax: Int) throws {
        let declaration = try NSRegularExpression(pattern: #"^(\w+ )?extension (Serving\.)?\#(type)[ :]"#)
        let extending = Tree.swift("Sources").filter { file in
            file.path != "Sources/Serving/\(type).swift"
                && file.lines.contains { line in
                    line.contains("extension ")
                        && declaration.firstMatch(in: line, range: NSRange(line.startIndex..., in: line)) != nil
                }
        }.map(\.path)
        for path in extending { #expect(path.hasPrefix("Sources/Serving/\(type)+"), "\(path) extends \(type)") }
        #expect(extending.count <= filesMax, "\(type) is extended in \(extending)")
    }
}

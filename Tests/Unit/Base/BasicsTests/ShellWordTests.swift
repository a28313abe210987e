// Names in commands that people copy into a shell.

import Basics
import Foundation
import Testing

@Suite struct ShellWordTests {
    /// Clients choose the names of groups.
    @Test(arguments: [
        "billing", "", "two words", "a;echo", "$(echo)", "it's", "'", "`x`", "a\\b", "a\nb'\\", "x\u{1b}[2J",
        "a'\u{301}b", "~",
        "\u{202e}x",
        "käse-øl",
    ])
    func `a shell reads a name as one word`(name: String) throws {
        let shell = Process()
        let output = Pipe()
        shell.executableURL = URL(fileURLWithPath: "/bin/bash")
        shell.arguments = ["-c", "printf '%s|' \(name.shellWord)"]
        shell.standardOutput = output
        try shell.run()
        let printed = output.fileHandleForReading.readDataToEndOfFile()
        shell.waitUntilExit()
        #expect(printed == Data("\(name)|".utf8))
    }

    @Test func `plain names stay as they are, and no control character reaches a terminal`() {
        #expect("orders.dlq-1".shellWord == "orders.dlq-1" && "--to-offset".shellWord == "--to-offset")
        #expect("x\u{1b}[2J\u{202e}".shellWord.unicodeScalars.allSatisfy { $0.value >= 0x20 && $0.value < 0x7f })
    }
}

// Tests the quoting of names in suggested commands that users paste into a shell.

import Basics
import Foundation
import Testing

@Suite struct ShellWordTests {
    /// Group names are chosen by clients, so they are untrusted.
    @Test(arguments: [
        "billing", "", "two words", "a;echo", "$(echo)", "it's", "'", "`x`", "a\\b", "a\nb'\\", "x\u{1b}[2J",
        "a'\u{301}b", "~", "\u{202e}x", "käse-øl",
    ])
    func `the shell reads a quoted name as one literal argument`(name: String) throws {
        let shell = Process()
        let output = Pipe()
        shell.executableURL = URL(fileURLWithPath: "/bin/bash")
        shell.arguments = ["-c", "printf '%s|' \(name.shellQuoted)"]
        shell.standardOutput = output
        try shell.run()
        let printed = output.fileHandleForReading.readDataToEndOfFile()
        shell.waitUntilExit()
        #expect(printed == Data("\(name)|".utf8))
    }

    @Test func `plain names are not quoted, and control characters are escaped`() {
        #expect("orders.dlq-1".shellQuoted == "orders.dlq-1" && "--to-offset".shellQuoted == "--to-offset")
        #expect("x\u{1b}[2J\u{202e}".shellQuoted.unicodeScalars.allSatisfy { $0.value >= 0x20 && $0.value < 0x7f })
    }
}

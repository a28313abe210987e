// `group reset --from-file` reads offset files from Kafka's tools, rpk, spreadsheets and editors.

import Foundation
import RunningProgram
import Testing

@Suite struct OffsetFileTests {
    private static let plain = "g,t,0,5\ng,t,1,7\n"

    private static func withSeparator(_ separator: String) -> String {
        plain.replacingOccurrences(of: ",", with: separator)
    }

    /// The same offsets as different programs save them in UTF-8.
    private static let variants: [(name: String, text: String)] = [
        ("plain", plain),
        ("with a byte order mark", "\u{feff}" + plain),
        ("of Windows", plain.replacingOccurrences(of: "\n", with: "\r\n")),
        ("without a last line end", String(plain.dropLast())),
        ("with semicolons", withSeparator(";")),
        ("with tabs", withSeparator("\t")),
        ("with a separator line", "sep=;\n" + withSeparator(";")),
        ("with headings", "Group,Topic,Partition,Offset\n" + plain),
        ("in another order", "offset;group;partition;topic\n5;g;0;t\n7;g;1;t\n"),
        ("with empty cells and rows", "g,t,0,5,,\n,,,,,\n\ng,t,1,7,,\n"),
        ("with everything in quotation marks", "\"g\",\"t\",\"0\",\"5\"\n\"g\",\"t\",\"1\",\"7\"\n"),
        ("with spaces and a comment", "# of today\n g , t, 0, 5\ng , t, 1, 7 \n"),
        ("with a point", "g,t,0.0,5.0\ng,t,1.0,7.0\n"),
        ("of rpk", "t 0 5\nt   1\t7\n"),
    ]

    /// Encodes text as Windows "Unicode text": UTF-16LE with a byte order mark.
    private static func utf16(_ text: String) -> Data {
        var bytes: [UInt8] = [0xff, 0xfe]
        for unit in text.utf16 { bytes += [UInt8(truncatingIfNeeded: unit), UInt8(truncatingIfNeeded: unit >> 8)] }
        return Data(bytes)
    }

    @Test func `offset files are accepted in all common formats`() throws {
        let broker = try RunningBroker()
        try broker.create("t", partitions: 2)
        let lines = Data((0..<10).map { "\($0)\n" }.joined().utf8)
        for partition in ["0", "1"] {
            #expect(try broker.martlet("produce", "t", "-p", partition, input: lines).code == 0)
        }
        let file = broker.directory.url.appendingPathComponent("offsets.csv")
        let files =
            OffsetFileTests.variants.map { ($0.name, Data($0.text.utf8)) } + [
                ("in UTF-16", OffsetFileTests.utf16(OffsetFileTests.plain))
            ]
        for (name, bytes) in files {
            try bytes.write(to: file)
            let run = try broker.martlet("group", "reset", "g", "--from-file", file.path, "--no-headers")
            #expect(run.lines.map { $0.split(separator: " ")[4] } == ["5", "7"], "\(name): \(run.errors)")
        }
    }

    @Test(arguments: ["a\"\u{301}b", "\"", "a,\u{301}b", "a\r\nb"])
    func `a group name with special characters survives export and import`(group: String) throws {
        let broker = try RunningBroker()
        try broker.create("t")
        #expect(try broker.martlet("produce", "t", input: Data("1\n2\n".utf8)).code == 0)
        #expect(try broker.martlet("group", "reset", group, "t", "--to-offset", "1", "--execute").code == 0)
        let saved = try broker.martlet("group", "reset", "--all-groups", "--to-current", "--export")
        let file = broker.directory.url.appendingPathComponent("offsets.csv")
        try saved.output.write(to: file)
        let run = try broker.martlet("group", "reset", "--from-file", file.path, "--execute")
        #expect(run.code == 0, "\(run.errors)")
        let groups = try broker.martlet("group", "list", "-o", "json").text
        #expect(groups.components(separatedBy: "\"group\"").count == 2, "\(groups)")
    }

    @Test(arguments: [
        ("g,t,0,1.23E+12\n", "line 1: '1.23E+12' was rounded by a spreadsheet"),
        ("g;t;0;1,23E+12\n", "rounded by a spreadsheet"),
        ("g,t,0,5\ng,t,one,5\n", "line 2: 'g,t,one,5': expected [group,] topic"), ("", "the file contains no offsets"),
    ])
    func `an invalid offset is rejected with its line number`(text: String, reason: String) throws {
        let directory = try TemporaryDirectory()
        let file = directory.url.appendingPathComponent("offsets.csv")
        try Data(text.utf8).write(to: file)
        let run = try Program.run([
            "group", "reset", "g", "--from-file", file.path, "-b", "127.0.0.1:1", "--timeout", "100ms",
        ])
        #expect(run.code == 2 && run.errors.contains(reason), "\(run.errors)")
    }

    @Test func `a file with invalid UTF-8 is rejected`() throws {
        let directory = try TemporaryDirectory()
        let file = directory.url.appendingPathComponent("offsets.csv")
        try Data([0x67, 0xfc, 0x2c, 0x74, 0x2c, 0x30, 0x2c, 0x35, 0x0a]).write(to: file)
        for command in [
            ["group", "reset", "--from-file"], ["cluster", "reassign", "--from-file"],
            ["topic", "delete-records", "--from-file"],
        ] {
            let run = try Program.run(command + [file.path, "-b", "127.0.0.1:1", "--timeout", "100ms"])
            #expect(run.code == 2 && run.errors.contains("line 1 is not UTF-8"), "\(run.errors)")
        }
    }

    @Test func `a plan saved on Windows is read, and invalid JSON is rejected with its line`() throws {
        let broker = try RunningBroker()
        try broker.create("t")
        let plan = "{\"version\":1,\r\n\"partitions\":[{\"topic\":\"t\",\"partition\":0,\"replicas\":[1]}]}\r\n"
        let file = broker.directory.url.appendingPathComponent("plan.json")
        for bytes in [Data(("\u{feff}" + plan).utf8), OffsetFileTests.utf16(plan)] {
            try bytes.write(to: file)
            let run = try broker.martlet("cluster", "reassign", "--from-file", file.path)
            #expect(run.code == 0, "\(run.errors)")
        }
        try Data("{\n\"partitions\": ]".utf8).write(to: file)
        let run = try broker.martlet("cluster", "reassign", "--from-file", file.path)
        #expect(run.code == 2 && run.errors.contains("line 2: invalid JSON"), "\(run.errors)")
    }
}

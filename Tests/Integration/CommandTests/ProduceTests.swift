// Tests `martlet produce` with typical input files, including its notices and errors.

import Foundation
import RunningProgram
import Testing

@Suite struct ProduceTests {
    private let broker: RunningBroker

    init() throws {
        broker = try RunningBroker()
        try broker.create("t")
    }

    private func values() throws -> String { try broker.martlet("consume", "t", "-e", "-f", "%k=%s|").text }

    private func file(_ name: String, _ content: Data) throws -> String {
        let url = broker.directory.url.appendingPathComponent(name)
        try content.write(to: url)
        return url.path
    }

    @Test func `a missing topic is auto-created with a notice if the broker allows it`() throws {
        let run = try broker.martlet("produce", "new", input: Data("a\n".utf8))
        #expect(run.code == 0 && run.errors.contains("created topic 'new' with 1 partition"), "\(run.errors)")
        #expect(try broker.martlet("consume", "new", "-e").text == "a\n")
        let strict = try broker.martlet(
            "produce", "other", "-X", "allow.auto.create.topics=false", input: Data("a\n".utf8))
        #expect(strict.code == 3 && strict.errors.contains("martlet topic create other"), "\(strict.errors)")
    }

    @Test func `reports whether a file becomes one record or one record per line`() throws {
        let path = try file("small.csv", Data("a,b\n1,2\n".utf8))
        let whole = try broker.martlet("produce", "t", path)
        #expect(whole.errors.contains("1 record (8 bytes) from \(path) to t; use --lines"), "\(whole.errors)")
        #expect(try broker.martlet("produce", "t", "--lines", path).code == 0)
        #expect(try broker.martlet("produce", "t", "-", input: Data("x\ny".utf8)).code == 0)
        #expect(try values() == "=a,b\n1,2\n|=a,b|=1,2|=x\ny|")
        #expect(try broker.martlet("produce", "t", "-D", ";", input: Data("p;q".utf8)).code == 0)
        #expect(try values().hasSuffix("|=p|=q|"))
        for option in ["-l", "--lines"] {
            let directory = try broker.martlet("produce", "t", option, broker.directory.url.path)
            #expect(
                directory.code == 1 && directory.errors.contains("is a directory, not a file"), "\(directory.errors)")
        }
    }

    @Test func `lines are preserved byte for byte unless declared as text`() throws {
        let crlf = Data("k:v\r\nl:w\r\n".utf8)
        let kept = try broker.martlet("produce", "t", "-K", ":", input: crlf)
        #expect(kept.errors.contains("end in CR LF") && kept.errors.contains("--text"), "\(kept.errors)")
        let keyless = try broker.martlet("produce", "other", "-K", ":", input: Data("a:b\nc\nd\n".utf8))
        #expect(keyless.errors.contains("line 2 of the input and 1 more have no key"), "\(keyless.errors)")
        let dropped = try broker.martlet("produce", "t", "-K", ":", "--text", input: crlf)
        #expect(dropped.errors.isEmpty)
        let utf16 = try #require("ä:1\r\nb:2".data(using: .utf16))
        #expect(try broker.martlet("produce", "t", "-K", ":", "--text", input: utf16).code == 0)
        #expect(try values() == "k=v\r|l=w\r|k=v|l=w|ä=1|b=2|")
        #expect(try broker.martlet("produce", "t", input: utf16).errors.contains("is UTF-16"))
        let withByteOrderMark = Data([0xef, 0xbb, 0xbf]) + Data("a\n".utf8)
        #expect(try broker.martlet("produce", "t", input: withByteOrderMark).errors.contains("byte order mark"))
        #expect(try broker.martlet("produce", "t", "--text", input: Data("a\nb\r\n".utf8)).errors.isEmpty)
    }

    @Test(arguments: [String.Encoding.utf8, .utf16, .utf16LittleEndian, .utf16BigEndian])
    func `JSON lines are read in every detectable encoding`(encoding: String.Encoding) throws {
        let lines = (0..<20_000).map { #"{"key":"\#($0)","value":"ä€😀"}"# }
        let input = try #require(lines.joined(separator: "\r\n").data(using: encoding))
        let run = try broker.martlet("produce", "t", "--input", "json", input: input)
        #expect(run.code == 0, "\(run.errors)")
        #expect(try values() == (0..<20_000).map { "\($0)=ä€😀|" }.joined())
    }

    @Test func `misencoded JSON is rejected with its line, and earlier records are stored`() throws {
        let input = try #require("{\"value\":\"a\"}\n{\"value\":\"ä\"}\n".data(using: .isoLatin1))
        let run = try broker.martlet("produce", "t", "--input", "json", input: input)
        #expect(
            run.code == 1 && run.errors.contains("line 2 of the input: the text is not UTF-8 (byte 0xe4)"),
            "\(run.errors)")
        #expect(run.errors.contains("1 record stored, up to line 1 of the input"))
        #expect(try values() == "=a|")
    }

    @Test func `a record for a missing partition fails unless --ignore-partition is set`() throws {
        let lines = [0, 0, 5, 0].map { #"{"key":"k","value":"\#($0)","partition":\#($0)}"# + "\n" }.joined()
        let run = try broker.martlet("produce", "t", "--input", "json", input: Data(lines.utf8))
        #expect(run.code == 1 && run.errors.contains("2 records stored, up to line 2 of the input"), "\(run.errors)")
        #expect(
            run.errors.contains("line 3 of the input: topic 't' has no partition 5")
                && run.errors.contains("--ignore-partition"))
        #expect(try values() == "k=0|k=0|")
        #expect(
            try broker.martlet("produce", "t", "--input", "json", "--ignore-partition", input: Data(lines.utf8)).code
                == 0)
        #expect(try values() == "k=0|k=0|k=0|k=0|k=5|k=0|")
    }

    @Test(arguments: ["none", "zstd"])
    func `batches respect the topic's size limit, and an oversized record is reported`(codec: String) throws {
        #expect(try broker.martlet("topic", "create", "small", "-p", "1", "-c", "max.message.bytes=100000").code == 0)
        var random = SystemRandomNumberGenerator()
        let lines = (0..<1000).map { number in
            "\(number) "
                + (0..<90).map { _ in String(UInt64.random(in: 0...(.max), using: &random), radix: 36) }.joined()
        }
        #expect(
            try broker.martlet("produce", "small", "-z", codec, input: Data(lines.joined(separator: "\n").utf8)).code
                == 0)
        #expect(try broker.martlet("consume", "small", "-e").lines == lines)
        let long = lines.prefix(200).joined()
        let run = try broker.martlet("produce", "small", "-z", codec, input: Data("a\n\(long)\nb\n".utf8))
        #expect(
            run.code == 1 && run.errors.contains("2 records stored, 1 not stored (line 2 of the input)"),
            "\(run.errors)")
        #expect(run.errors.contains("the limit is 100000 (max.message.bytes)"), "\(run.errors)")
        #expect(try broker.martlet("consume", "small", "-e").lines == lines + ["a", "b"])
    }

    @Test func `the properties of Kafka's console tools work`() throws {
        let produced = try broker.martlet(
            "produce", "t", "--reader-property", "parse.key=true", "--property", "key.separator=:",
            input: Data("k:v\n".utf8))
        #expect(produced.code == 0, "\(produced.errors)")
        let consumed = try broker.martlet(
            "consume", "t", "--from-beginning", "-n", "1", "--property", "print.key=true", "--property",
            "print.headers=true", "--property", "print.offset=true", "--property", "key.separator=|")
        #expect(consumed.text == "Offset:0|NO_HEADERS|k|v\n")
        let keys = try broker.martlet(
            "consume", "t", "--from-beginning", "-n", "1", "--property", "print.key=true", "--property",
            "print.value=false")
        #expect(keys.text == "k\n")
        #expect(
            try broker.martlet("topic", "create", "arrivals", "-c", "message.timestamp.type=LogAppendTime").code == 0)
        #expect(try broker.martlet("produce", "arrivals", input: Data("v\n".utf8)).code == 0)
        let times = try broker.martlet("consume", "arrivals", "-e", "--property", "print.timestamp=true")
        #expect(times.text.hasPrefix("LogAppendTime:") && times.text.hasSuffix("\tv\n"), "\(times.text)")
        let idle = try broker.martlet("consume", "t", "--from-beginning", "--timeout-ms", "10000")
        #expect(idle.code == 0 && idle.text == "v\n", "\(idle.errors)")
        let date = try broker.martlet(
            "produce", "t", "--timestamp", "2020-01-01T10:20:30.456Z", input: Data("d\n".utf8))
        #expect(date.code == 0)
        #expect(
            try broker.martlet("consume", "t", "-o", "-1", "-e", "-f", "%T %D").text
                == "1577874030456 2020-01-01T10:20:30.456Z")
    }
}

// Tests compatibility with rpk and kcat format strings and options.

import Foundation
import RunningProgram
import Testing

@Suite struct RecordFormatTests {
    private func broker(_ records: String) throws -> RunningBroker {
        let broker = try RunningBroker()
        try broker.create("t")
        #expect(try broker.martlet("produce", "t", "--input", "json", input: Data(records.utf8)).code == 0)
        return broker
    }

    @Test func `byte encodings and time formats match rpk`() throws {
        let broker = try broker(
            #"{"key":"key","value":"a\u00e9","timestamp":1700000000123}"# + "\n" + #"{"value":null}"# + "\n")
        func formatted(_ format: String) throws -> String {
            try broker.martlet("consume", "t", "--offset", "start", "-n", "1", "-f", format).text
        }
        #expect(try formatted("%k{hex} %k{base64} %v{hex} %s{base64} %t{hex}") == "6b6579 a2V5 61c3a9 YcOp 74")
        #expect(try formatted("%d %d{strftime[%F %T]} {%k}%k{x}") == "1700000000123 2023-11-14 22:13:20 {key}key{x}")
        #expect(try formatted("%d{strftime##%a %A %d %b %B %y %j##}") == "Tue Tuesday 14 Nov November 23 318")
        #expect(
            try formatted("%d{strftime[[%Y[%m]%H%M%S %R%n%t%%%s %z %Z]]}")
                == "2023[11]221320 22:13\n\t%1700000000 +0000 UTC")
        #expect(
            try broker.martlet("consume", "t", "--offset", "1", "-n", "1", "-f", "<%v{hex}%k{base64}>").text == "<>")
        for (invalidFormat, reason) in [
            ("%d{strftime[%Q]}", "cannot contain %Q"), ("%d{strftime[%F}", "%d{strftime[%F %T]}"),
        ] {
            let run = try broker.martlet("consume", "t", "-e", "-f", invalidFormat)
            #expect(run.code == 2 && run.errors.contains(reason), "\(run.errors)")
        }
    }

    @Test func `kcat options work as in kcat or name the equivalent command`() throws {
        let broker = try broker(
            #"{"key":"k","value":"a"}"# + "\n" + #"{"key":"l","value":null}"# + "\n" + #"{"value":"50%"}"# + "\n")
        #expect(try broker.martlet("consume", "-C", "-u", "-t", "t", "-e").text == "a\n\n50%\n")
        #expect(try broker.martlet("consume", "t", "-e", "-K", ":", "-Z").text == "k:a\nl:NULL\nNULL:50%\n")
        #expect(try broker.martlet("consume", "t", "-e", "-K%", "-D", ";\\t").text == "k%a;\tl%;\t%50%;\t")
        #expect(try broker.martlet("consume", "t", "-e", "-K", ":", "-f", "%s ").text == "a  50% ")
        #expect(try broker.martlet("produce", "-P", "-t", "t", input: Data("x\n".utf8)).code == 0)
        for (arguments, command) in [
            (["consume", "t", "-P"], "produce"), (["produce", "t", "-C"], "consume"), (["-L"], "topic list"),
        ] {
            let run = try Program.run(arguments)
            #expect(run.code == 2 && run.errors.contains("martlet \(command)"), "\(run.errors)")
        }
    }
}

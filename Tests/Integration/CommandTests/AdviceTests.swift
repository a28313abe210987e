// Tests that fatal CLI errors state the cause and the fix.

import Foundation
import RunningProgram
import Testing

@Suite struct AdviceTests {
    @Test func `an unknown name gets a suggestion`() throws {
        let broker = try RunningBroker(["auto.create.topics.enable=false"])
        try broker.create("shop.orders")
        #expect(try broker.martlet("consume", "shop.orders", "-g", "billings", "-e").code == 0)
        for arguments in [
            ["topic", "describe", "shop.order"], ["consume", "shop.order", "-e"],
            ["topic", "delete", "shop.order", "-y"],
            ["topic", "set", "shop.order", "flush.ms=1s"], ["produce", "shop.order"], ["offsets", "shop.order"],
        ] {
            let run = try Program.run(arguments, variables: ["MARTLET_BROKERS": "127.0.0.1:\(broker.port)"])
            #expect(run.code == 3 && run.errors.contains("did you mean shop.orders?"), "\(arguments): \(run.errors)")
            #expect(!run.errors.contains("topic create"), "\(arguments): \(run.errors)")
        }
        let group = try broker.martlet("group", "describe", "bilings", "--sample", "0")
        #expect(group.code == 3 && group.errors.contains("did you mean billings?"), "\(group.errors)")
        let setting = try broker.martlet("topic", "create", "o1", "-c", "retention=7d")
        #expect(setting.code == 1 && setting.errors.contains("did you mean retention.ms?"), "\(setting.errors)")
    }

    @Test(arguments: [
        (["topic", "consume", "t"], "martlet consume"), (["topic", "produce", "t"], "martlet produce"),
        (["security", "user", "list"], "martlet user"), (["consumer-groups", "--list"], "martlet group"),
        (["kafka-console-consumer.sh", "--topic", "t"], "martlet consume"),
        (["topic", "alter-config", "t"], "martlet topic set"),
    ])
    func `commands of other tools suggest the Martlet equivalent`(arguments: [String], replacement: String) throws {
        let run = try Program.run(arguments)
        #expect(run.code == 2 && run.errors.contains("; use \(replacement) instead"), "\(run.errors)")
    }

    @Test func `a connection error starts with the address and ends with the fix`() throws {
        let run = try Program.run(["topic", "list", "-b", "127.0.0.1:1", "--timeout", "300ms"])
        #expect(
            run.code == 5 && run.errors.hasPrefix("martlet topic list: cannot connect to 127.0.0.1:1"), "\(run.errors)")
        #expect(run.errors.contains("specify another with -b HOST:PORT"), "\(run.errors)")
    }

    @Test func `the error for a quoted protocol points out the quotes`() throws {
        let run = try Program.run(["topic", "list", "-X", "security.protocol=\"SASL_SSL\""])
        #expect(run.code == 2 && run.errors.contains("without quotation marks"), "\(run.errors)")
    }

    @Test func `the error for JSON that is not a record suggests omitting --input json`() throws {
        let broker = try RunningBroker()
        let run = try broker.martlet("produce", "t", "--input", "json", input: Data("{\"id\":5}\n".utf8))
        #expect(run.code == 1 && run.errors.contains("omit --input json"), "\(run.errors)")
    }
}

// Tests argument parsing, exit codes, and commands that need no broker.

import Foundation
import RunningProgram
import Testing

@Suite struct UsageTests {
    private func run(_ arguments: String...) throws -> Run { try Program.run(arguments) }

    @Test func `running without a command prints usage to stderr and fails`() throws {
        let run = try run()
        #expect(run.code == 2 && run.output.isEmpty && run.errors.contains("Usage: martlet COMMAND"))
    }

    @Test func `every command has help with an example`() throws {
        for path in [
            ["broker"], ["produce"], ["consume"], ["topic"], ["topic", "create"], ["topic", "list"],
            ["topic", "describe"], ["topic", "set"], ["topic", "unset"], ["topic", "delete"], ["topic", "offsets"],
            ["topic", "add-partitions"],
            ["topic", "settings"], ["topic", "delete-records"], ["topic", "trim-prefix"], ["group", "seek"],
            ["cluster", "info"], ["group", "set"], ["cluster", "set"],
            ["offsets"], ["log"], ["log", "verify"], ["log", "repair"], ["config"], ["config", "check"], ["storage"],
            ["storage", "random-uuid"], ["storage", "format"],
            ["cluster"], ["cluster", "status"], ["cluster", "health"], ["cluster", "nodes"], ["cluster", "quorum"],
            ["cluster", "balance"], ["cluster", "reassign"], ["cluster", "elect"], ["cluster", "drain"],
            ["cluster", "decommission"],
            ["protocol"], ["completion"], ["doctor"], ["bench", "produce"], ["bench", "consume"], ["topic", "grep"],
            ["topic", "export"], ["topic", "import"], ["queue", "declare"], ["queue", "bind"], ["queue", "move"],
            ["exchange", "declare"], ["exchange", "publish"], ["amqp", "import"], ["amqp", "user", "set"],
            ["amqp", "close"], ["scheduled", "list"], ["scheduled", "cancel"],
        ] {
            let run = try Program.run(path + ["--help"])
            #expect(run.code == 0 && run.errors.isEmpty, "\(path)")
            #expect(run.text.contains("Examples:\n  # ") && run.text.contains("Options:"), "\(path)")
        }
    }

    @Test func `usage errors include a suggestion`() throws {
        #expect(try run("prodcue").errors.contains("did you mean produce?"))
        #expect(try run("topic", "crate").errors.contains("did you mean create?"))
        let run = try run("consume", "t", "--ofset", "3")
        #expect(run.code == 2 && run.errors.contains("unknown option --ofset; did you mean --offset?"))
        #expect(try self.run("consume").code == 2)
        #expect(try self.run("consume", "t", "--offset", "banana").code == 2)
        #expect(try self.run("produce", "t", "-z", "rar").code == 2)
        #expect(try self.run("topic", "create").code == 2)
        #expect(try self.run("topic", "list", "-b", "127.0.0.1:1", "--timeout", "5").code == 2)
        #expect(try self.run("topic", "list", "-b", "127.0.0.1:1", "--timeout-ms", "300").code == 5)
        #expect(try self.run("topic", "list", "-b", "::").code == 2)
    }

    @Test func `command aliases work`() throws {
        for (name, alias) in [("transaction", "txn"), ("acl", "acls"), ("bench", "perf")] {
            #expect(try run(alias, "--help").text == run(name, "--help").text)
            #expect(try run("help", alias).text == run(name, "--help").text)
        }
        #expect(try run("txn", "list", "--help").text.hasPrefix("martlet transaction list"))
    }

    @Test func `an invalid choice is rejected with the valid choices`() throws {
        let broker = try RunningBroker()
        for (noun, option, value) in [
            ("transaction", "--state", "ongoin"), ("group", "--state", "Stabel"), ("group", "--type", "x"),
        ] {
            let run = try broker.martlet(noun, "list", option, value)
            #expect(run.code == 2 && run.errors.contains("\(option) \(value): expected "), "\(run.errors)")
        }
        #expect(try broker.martlet("group", "list", "--state", "stable,Empty,preparing-rebalance").code == 0)
        #expect(try broker.martlet("transaction", "list", "--state", "prepare-commit", "--state", "Ongoing").code == 0)
    }

    @Test func `invalid or ineffective client properties are rejected`() throws {
        let run = try run("produce", "t", "-X", "linger.msec=5")
        #expect(run.code == 2 && run.errors.contains("did you mean linger.ms?"), "\(run.errors)")
        let linger = try self.run("produce", "t", "-X", "linger.ms=5ms")
        #expect(linger.code == 2 && linger.errors.contains("linger.ms '5ms'"), "\(linger.errors)")
        #expect(try self.run("topic", "list", "-X", "security.protocol=SASL_SSL").code == 2)
        #expect(try self.run("topic", "list", "-X", "ssl.ca.location=ca.pem").code == 2)
        #expect(try self.run("topic", "list", "-X", "sasl.username=u").code == 2)
        #expect(try self.run("produce", "t", "-X", "batch.size=much").code == 2)
        let timeout = try self.run("produce", "t", "--transactional-id", "a", "-X", "transaction.timeout.ms=long")
        #expect(
            timeout.code == 2 && timeout.errors.contains("transaction.timeout.ms 'long': expected a number"),
            "\(timeout.errors)")
    }

    @Test(arguments: ["PT1,5H", "PTxH", "P", "PT", "P1DT", "P1M", "P2H", "PT1M2H", "2y", "-5m"])
    func `an invalid duration is rejected`(text: String) throws {
        let run = try run("group", "reset", "g", "--by-duration=\(text)", "-b", "127.0.0.1:1", "--timeout", "100ms")
        #expect(run.code == 2 && run.errors.contains("'-\(text)': expected a time"), "\(run.errors)")
    }

    @Test(arguments: ["PT2H30M", "P1DT1.5S", "PT0.5H", "P7D", "36h"])
    func `durations are parsed in Java and human-readable formats`(text: String) throws {
        #expect(
            try run("group", "reset", "g", "--by-duration", text, "-b", "127.0.0.1:1", "--timeout", "100ms").code == 5)
    }

    @Test func `an argument with invalid encoding is rejected`() throws {
        let directory = try TemporaryDirectory()
        let errors = directory.url.appendingPathComponent("errors")
        let shell = try Spawned(
            URL(fileURLWithPath: "/bin/bash"), ["-c", "exec '\(Program.url.path)' produce t -k $'\\xff'"],
            variables: [:], input: nil, output: directory.url.appendingPathComponent("output"), errors: errors)
        #expect(shell.wait() == 2)
        #expect(try String(contentsOf: errors, encoding: .utf8).contains("must be UTF-8"))
    }

    @Test func `prints the version`() throws {
        #expect(try run("--version").text.hasPrefix("martlet "))
    }

    @Test func `an unreachable broker results in exit code 5`() throws {
        let run = try run("topic", "list", "-b", "127.0.0.1:1", "--timeout", "300ms")
        #expect(run.code == 5 && run.errors.contains("cannot connect to 127.0.0.1:1"), "\(run.errors)")
        #expect(try self.run("consume", "t", "-e", "-b", "127.0.0.1:1", "--timeout", "300ms").code == 5)
    }

    @Test func `an unknown topic exits with code 3`() throws {
        let broker = try RunningBroker(["auto.create.topics.enable=false"])
        for run in [
            try broker.martlet("consume", "nowhere", "-e"),
            try broker.martlet("produce", "nowhere", input: Data("a\n".utf8)),
        ] {
            #expect(
                run.code == 3 && run.errors.contains("create it with `martlet topic create nowhere`"), "\(run.errors)")
        }
        #expect(try broker.martlet("offsets", "nowhere").code == 3)
        #expect(try broker.martlet("topic", "set", "nowhere", "retention.ms=1").code == 3)
    }

    @Test func `a configuration is checked without starting the broker`() throws {
        let good = try run("config", "check", "--set", "num.partitions=3", "--changed", "--no-headers")
        #expect(good.code == 0 && good.text.contains("num.partitions  3  flag"), "\(good.errors)")
        let bad = try run("config", "check", "--set", "num.partition=3")
        #expect(bad.code == 1 && bad.errors.contains("did you mean num.partitions?"))
        #expect(try run("config", "check", "/nowhere/server.properties").code == 3)
    }

    @Test func `a configuration check hides passwords, including listener and plug-in ones`() throws {
        let jaasConfig = "org.apache.kafka.common.security.plain.PlainLoginModule required user_ann=\"secret-1\";"
        let settings = [
            "listeners=PLAINTEXT://127.0.0.1:9192,CLIENTS://127.0.0.1:9193", "inter.broker.listener.name=PLAINTEXT",
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CLIENTS:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms=PLAIN",
            "listener.name.clients.plain.sasl.jaas.config=\(jaasConfig)", "rsm.config.access.key=secret-2",
        ]
        for (format, support) in [("table", " supported"), ("json", "works")] {
            let run = try Program.run(
                ["config", "check", "--changed", "-o", format] + settings.flatMap { ["--set", $0] })
            #expect(run.code == 0 && !run.text.contains("secret-"), "\(run.text)\(run.errors)")
            let line = run.lines.first { $0.contains("listener.name.clients") }
            #expect(line?.contains("[hidden]") == true && line?.contains(support) == true, "\(run.text)")
        }
    }

    @Test(arguments: [
        ["config", "check", "--set", "ssl.keystore.password secret"], ["topic", "list", "-X", "sasl.password:secret"],
        ["cluster", "set", "listener.name.clients.ssl.key.password secret"],
    ])
    func `a setting without an equals sign is not echoed, since it may hold a password`(arguments: [String]) throws {
        let run = try Program.run(arguments)
        #expect(run.code == 2 && run.errors.contains("password") && !run.errors.contains("secret"), "\(run.errors)")
    }

    @Test(arguments: [
        "password=secret,1", "password=secret,x=1", "password=secret,iterations=1", "passwort=secret",
        "password=secret",
    ])
    func `an invalid initial user is rejected without printing the password`(entry: String) throws {
        let text = entry == "password=secret" ? entry : "SCRAM-SHA-256=[name=ann,\(entry)]"
        let id = try run("storage", "random-uuid").text.trimmingCharacters(in: .whitespacesAndNewlines)
        let directory = try TemporaryDirectory()
        let file = directory.url.appendingPathComponent("server.properties")
        try Data("log.dirs=\(directory.url.path)/data\nnode.id=7\n".utf8).write(to: file)
        let run = try run("storage", "format", "-t", id, "-c", file.path, "--add-scram", text)
        #expect(run.code == 2 && run.errors.contains("--add-scram") && !run.errors.contains("secret"), "\(run.errors)")
    }

    @Test func `storage is formatted once`() throws {
        let id = try run("storage", "random-uuid").text.trimmingCharacters(in: .whitespacesAndNewlines)
        #expect(id.count == 22)
        let directory = try TemporaryDirectory()
        let file = directory.url.appendingPathComponent("server.properties")
        let data = directory.url.appendingPathComponent("data")
        try Data("log.dirs=\(data.path)\nnode.id=7\n".utf8).write(to: file)
        let first = try run("storage", "format", "--cluster-id", id, "--config", file.path)
        #expect(first.code == 0, "\(first.errors)")
        let written = try String(contentsOf: data.appendingPathComponent("meta.properties"), encoding: .utf8)
        #expect(written.contains("cluster.id=\(id)") && written.contains("node.id=7"))
        #expect(try run("storage", "format", "-t", id, "-c", file.path).code == 1)
        #expect(try run("storage", "format", "-t", id, "-c", file.path, "--ignore-formatted").code == 0)
    }

    @Test func `a new log directory can be formatted later, but not the metadata directory`() throws {
        let id = try run("storage", "random-uuid").text.trimmingCharacters(in: .whitespacesAndNewlines)
        let directory = try TemporaryDirectory()
        let file = directory.url.appendingPathComponent("server.properties")
        let data = ["a", "b"].map { directory.url.appendingPathComponent($0) }
        try Data("log.dirs=\(data[0].path),\(data[1].path)\nnode.id=7\n".utf8).write(to: file)
        func format(_ cluster: String) throws -> (code: Int32, text: String) {
            let run = try run("storage", "format", "-t", cluster, "-c", file.path, "--ignore-formatted")
            return (run.code, run.errors)
        }
        func identity(_ index: Int) throws -> String {
            try String(contentsOf: data[index].appendingPathComponent("meta.properties"), encoding: .utf8)
        }
        #expect(try format(id).code == 0)
        let before = try (identity(0), identity(1))
        try FileManager.default.removeItem(at: data[1])
        #expect(try format("5L6g3nShT-eMCtK--X86sw").code == 1)
        let second = try format(id)
        #expect(second.code == 0 && second.text.contains("formatted \(data[1].path) "), "\(second.text)")
        #expect(second.text.contains("\(data[0].path) is already formatted"))
        #expect(try identity(0) == before.0 && identity(1) != before.1 && identity(1).contains("cluster.id=\(id)"))
        try FileManager.default.removeItem(at: data[0])
        #expect(try format(id).code == 1)
    }
}

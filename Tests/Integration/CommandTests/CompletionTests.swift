// Tests that shell completion offers exactly the valid candidates.

import Foundation
import RunningProgram
import Testing

@Suite struct CompletionTests {
    /// Returns the candidates for the last word.
    private func completions(_ words: String..., broker: RunningBroker? = nil) throws -> [String] {
        try candidates(words, broker)
    }

    /// Completion gives up on the cluster after half a second, so retry as a user would.
    private func clusterCompletions(_ words: String..., broker: RunningBroker? = nil) throws -> [String] {
        for _ in 0..<30 {
            let found = try candidates(words, broker)
            if !found.isEmpty { return found }
        }
        return []
    }

    private func candidates(_ words: [String], _ broker: RunningBroker?) throws -> [String] {
        let variables = ["MARTLET_BROKERS": broker.map { "127.0.0.1:\($0.port)" } ?? "127.0.0.1:1"]
        let run = try Program.run(["completion", "--words", "--"] + words, variables: variables)
        #expect(run.code == 0 && run.errors.isEmpty, "\(run.errors)")
        return run.lines.map { String($0.prefix { $0 != "\t" }) }
    }

    @Test func `completes commands, options and option values`() throws {
        #expect(try completions("clu") == ["cluster"])
        #expect(try completions("topic", "add") == ["add-partitions"])
        #expect(try completions("topic", "create", "--if") == ["--if-not-exists"])
        #expect(try completions("produce", "t", "-z", "zs") == ["zstd"])
        #expect(try completions("group", "list", "--output=j") == ["--output=json"])
        #expect(try completions("cluster", "elect", "un") == ["unclean"])
        #expect(try completions("completion", "") == ["bash", "zsh", "fish"])
        #expect(try completions("nonsense", "").isEmpty)
    }

    @Test func `completes setting names and enumerated values`() throws {
        #expect(try completions("topic", "set", "t", "retention.") == ["retention.bytes=", "retention.ms="])
        #expect(try completions("topic", "unset", "t", "min.ins") == ["min.insync.replicas"])
        #expect(
            try completions("topic", "create", "t", "-c", "cleanup.policy=") == [
                "cleanup.policy=delete", "cleanup.policy=compact",
            ])
        #expect(try completions("group", "set", "g", "consumer.session") == ["consumer.session.timeout.ms="])
        #expect(try completions("cluster", "set", "num.part").isEmpty)
        #expect(try completions("broker", "--set", "num.part") == ["num.partitions="])
    }

    @Test func `completes file names only where a file is expected`() throws {
        #expect(try completions("group", "reset", "g", "--from-file", "") == [":files"])
        #expect(try completions("produce", "t", "") == [":files"])
        #expect(try completions("log", "verify", "") == [":files"])
        #expect(try completions("topic", "create", "").first == "--topic")
    }

    @Test func `completes topics, groups and brokers from the cluster`() throws {
        let broker = try RunningBroker()
        for topic in ["logs", "lists", "users"] { try broker.create(topic) }
        #expect(try broker.martlet("consume", "logs", "-g", "readers", "-e", "-q").code == 0)
        #expect(try clusterCompletions("topic", "describe", "l", broker: broker) == ["lists", "logs"])
        #expect(try clusterCompletions("topic", "describe", "logs", "l", broker: broker) == ["lists"])
        #expect(try clusterCompletions("consume", "--topic", "us", broker: broker) == ["users"])
        #expect(try clusterCompletions("group", "describe", "", broker: broker) == ["readers"])
        #expect(try clusterCompletions("group", "reset", "readers", "u", broker: broker) == ["users"])
        #expect(try clusterCompletions("cluster", "drain", "", broker: broker) == ["1"])
        #expect(try clusterCompletions("topic", "describe", "-b", "127.0.0.1:\(broker.port)", "us") == ["users"])
        let file = broker.directory.url.appendingPathComponent("client.properties")
        try Data("bootstrap.servers=127.0.0.1:\(broker.port)\n".utf8).write(to: file)
        #expect(try clusterCompletions("topic", "describe", "--command-config", file.path, "us") == ["users"])
        #expect(
            try clusterCompletions("consume", "-X", "bootstrap.servers=127.0.0.1:\(broker.port)", "--topic", "us") == [
                "users"
            ])
        #expect(try completions("topic", "describe", "--unknown", "us", broker: broker).isEmpty)
    }

    @Test func `completion is empty and silent without a broker`() throws {
        #expect(try completions("topic", "describe", "l").isEmpty)
    }

    /// Checks the bash script's COMPREPLY for command lines that are split into words as bash would split them.
    @Test func `the bash script completes`() throws {
        let broker = try RunningBroker()
        try broker.create("logs")
        let directory = broker.directory.url
        let script = directory.appendingPathComponent("martlet.bash")
        try Program.run(["completion", "bash"]).output.write(to: script)
        try Data().write(to: directory.appendingPathComponent("plan.json"))
        let lines = [
            "topic cr", "produce t -z zs", "topic describe l", "topic set logs retention.m",
            "topic set logs cleanup.policy = com", "group list --output = j", "cluster reassign --from-file pl",
            "topic describe --bootstrap-server 127.0.0.1 : \(broker.port) l",
        ]
        let calls = lines.map { line in
            "COMP_WORDS=(\(Program.url.path) \(line)); COMP_CWORD=$((${#COMP_WORDS[@]}-1));"
                + " for try in {1..30}; do _martlet; [ -n \"${COMPREPLY[*]}\" ] && break; done; echo \"${COMPREPLY[@]}\";"
        }
        let output = directory.appendingPathComponent("output")
        let shell = try Spawned(
            URL(fileURLWithPath: "/bin/bash"),
            ["-c", "cd \(directory.path); source \(script.path); \(calls.joined(separator: " "))"],
            variables: ["MARTLET_BROKERS": "127.0.0.1:\(broker.port)"], input: nil, output: output,
            errors: directory.appendingPathComponent("errors"))
        #expect(shell.wait() == 0)
        #expect(
            try String(contentsOf: output, encoding: .utf8)
                == "create\nzstd\nlogs\nretention.ms=\ncompact\njson\nplan.json\nlogs\n")
    }
}

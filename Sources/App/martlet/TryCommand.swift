// `martlet cluster try`: runs a local cluster, three nodes by default, using only this executable.

import Basics
import Bytes
import CommandKit
import Commands
import Environment
import Reactor

enum TryCommand {
    static let spec = CommandSpec(
        name: "try", summary: "Run a local three-node cluster until Ctrl-C.", arguments: "[DIR]",
        details: """
            Each node is a combined broker and controller on 127.0.0.1, with its own directory for its
            server.properties, data and log. These directories are created in DIR (default: ./data-cluster)
            on the first run, and you can edit the files afterward. A node that exits is restarted.
            """,
        options: [
            OptionSpec(
                "--ports", value: "PORT,…",
                help: """
                    Client ports for a new cluster, one per node; each controller uses PORT+1. Default: \
                    9092,9192,9292.
                    """)
        ],
        examples: [
            ("martlet cluster try", "start three nodes; clients connect to 127.0.0.1:9092"),
            (
                "martlet cluster try /tmp/five --ports 9092,9192,9292,9392,9492",
                "start five nodes in a different directory"
            ),
        ],
        isClient: false, runReturningExitCode: run)

    private static let propertiesName = "server.properties"

    @Sendable private static func run(_ arguments: Arguments) throws -> Int32 {
        try arguments.requireAtMost(1)
        let runtime = try RealEnvironment.make(loopCount: 1, poolThreads: 1)
        let files = runtime.environment.fileSystem
        guard let program = Process.executablePath, let workingDirectory = Process.currentDirectory else {
            throw Failure("cannot determine the executable path or the working directory")
        }
        let directoryArgument = arguments.positional.first ?? "data-cluster"
        let directory =
            directoryArgument.hasPrefix("/") ? directoryArgument : "\(workingDirectory)/\(directoryArgument)"
        let ports = try self.ports(arguments.value("--ports"))
        let isNew = files.isMissing("\(directory)/1/\(propertiesName)")
        if isNew {
            try requireFree(ports.flatMap { [$0, $0 + 1] }, runtime: runtime, directory: directoryArgument)
            try write(ports, to: directory, files: files)
        } else if arguments.value("--ports") != nil {
            throw UsageError(
                description:
                    """
                    \(directoryArgument) already contains a cluster with configured ports: omit --ports, or use \
                    another directory
                    """)
        }
        let nodeIds = try files.entries(directory).compactMap { Int($0.name) }.sorted()
        let brokers = try nodeIds.map { try address(of: "\(directory)/\($0)/\(propertiesName)") }
        if !isNew {
            try requireFree(
                brokers.compactMap { $0.split(separator: ":").last.flatMap { UInt16($0) } }, runtime: runtime,
                directory: directoryArgument)
        }
        return try run(
            nodeIds.map {
                LocalClusterNode(number: $0, directory: "\(directory)/\($0)", program: program, files: files)
            },
            runtime: runtime,
            banner: """
                brokers \(brokers.joined(separator: ",")); data and logs in \(directoryArgument); press Ctrl-C to \
                stop
                """)
    }

    private static func run(_ nodes: [LocalClusterNode], runtime: RealEnvironment, banner: String) throws -> Int32 {
        let supervisor = LocalClusterSupervisor()
        runtime.start()
        try runtime.onSignal { _ in supervisor.stop() }
        Diagnostics.print(banner)
        let threads = nodes.map { node in
            Thread(name: "node-\(node.number)", stackSize: 512 << 10) { node.run(among: supervisor) }
        }
        supervisor.waitForExit(killingAfter: .seconds(20))
        for thread in threads { thread.join() }
        guard let problem = supervisor.problem else { return 0 }
        throw Failure(problem)
    }

    // MARK: Files and ports

    private static func ports(_ text: String?) throws -> [UInt16] {
        let tokens = (text ?? "9092,9192,9292").split(separator: ",", omittingEmptySubsequences: false)
        let ports = tokens.compactMap { UInt16($0.filter { $0 != " " }, radix: 10) }.filter {
            $0 > 0 && $0 < UInt16.max
        }
        let taken = Set(ports).union(ports.map { $0 + 1 })
        guard ports.count == tokens.count, taken.count == 2 * ports.count else {
            throw UsageError(
                description:
                    "--ports \(text ?? ""): expected port numbers that are at least 2 apart, such as 9092,9192,9292"
            )
        }
        return ports
    }

    private static func requireFree(_ ports: [UInt16], runtime: RealEnvironment, directory: String) throws {
        for port in ports {
            do {
                try runtime.environment.network.checkAvailable(SocketAddress(host: "127.0.0.1", port: port))
            } catch {
                throw Failure(
                    """
                    port \(port) cannot be used: \(error). Stop the process using it, possibly a broker or \
                    another cluster, or start a cluster on other ports: martlet cluster try \
                    \((directory + "-2").shellQuoted) --ports 19092,19192,19292
                    """
                )
            }
        }
    }

    /// Writes a server.properties for each node of a new cluster.
    private static func write(_ ports: [UInt16], to directory: String, files: any FileSystem) throws {
        var random = SystemRandomNumberGenerator()
        let cluster = Uuid.random(using: &random)
        let voters = ports.enumerated().map { "\($0 + 1)@127.0.0.1:\($1 + 1)" }.joined(separator: ",")
        for (index, port) in ports.enumerated() {
            let nodeDirectory = "\(directory)/\(index + 1)"
            try files.createDirectory(nodeDirectory)
            try files.writeText(
                """
                process.roles=broker,controller
                node.id=\(index + 1)
                cluster.id=\(cluster)
                controller.quorum.voters=\(voters)
                controller.listener.names=CONTROLLER
                listeners=PLAINTEXT://127.0.0.1:\(port),CONTROLLER://127.0.0.1:\(port + 1)
                listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
                log.dirs=\(nodeDirectory)/data
                default.replication.factor=\(min(ports.count, 3))
                min.insync.replicas=\(min(ports.count, 2))

                """, to: "\(nodeDirectory)/\(propertiesName)")
        }
    }

    /// Reads the client listener's address from a node's properties file.
    private static func address(of file: String) throws -> String {
        let text =
            try InputFile.contents(of: file, limit: 1 << 20).map { String(decoding: $0.array, as: UTF8.self) } ?? ""
        let lines = text.split(separator: "\n").filter { $0.hasPrefix("listeners=") }
        let first = lines.last?.dropFirst("listeners=".count).split(separator: ",").first
        guard let address = first?.split(separator: "/").last else { throw Failure("\(file) has no listeners setting") }
        return String(address)
    }
}

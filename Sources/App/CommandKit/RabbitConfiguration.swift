// Translates the configuration of a RabbitMQ container into settings: the files in /etc/rabbitmq and the environment
// variables that refer to definitions. Only the container images use it, because on a host those files may belong to a
// running RabbitMQ node.
//
// The results are defaults. Every Martlet setting overrides them, and they cannot enable `guest` on a secured node.

import Basics
import Configuration
import Environment
import Reactor

struct RabbitConfiguration {
    private typealias Entry = RabbitConfigurationSyntax.Entry

    private static let maxFileBytes = 1 << 20
    private static let maxFileCount = 100
    private static let dataDirectory = "/var/lib/rabbitmq"
    /// The keys whose values need no conversion.
    private static let equivalents = [
        "definitions.skip_if_unchanged": BrokerKeys.amqpDefinitionsSkipIfUnchanged.name,
        "cluster_formation.target_cluster_size_hint": BrokerKeys.amqpDefinitionsMinBrokers.name,
        "default_user": BrokerKeys.amqpDefaultUser.name, "default_pass": BrokerKeys.amqpDefaultPassword.name,
        "default_vhost": BrokerKeys.amqpDefaultVhost.name, "channel_max": BrokerKeys.amqpChannelMax.name,
        "max_message_size": BrokerKeys.amqpMessageMaxBytes.name,
    ]

    /// Later values override earlier ones.
    private(set) var values: [ConfiguredValue] = []
    private var ignoredKeys: Set<String> = []
    /// The AMQP listeners by their RabbitMQ keys.
    private var listeners: [String: String] = [:]
    private var managementAddress = (host: "", port: "15672")
    private let variables: [String: String]
    private let files = RealFileSystem()

    init(_ environment: [(name: String, value: String)]) throws {
        variables = Dictionary(environment.filter { !$0.value.isEmpty }.map { ($0.name, $0.value) }) { $1 }
        let main = variables["RABBITMQ_CONFIG_FILE"] ?? "/etc/rabbitmq/rabbitmq"
        // RabbitMQ's older images loaded this file without being told to.
        let implicit = "/etc/rabbitmq/definitions.json"
        var entries = isFile(implicit) ? [Entry(key: "load_definitions", value: implicit, source: implicit)] : []
        entries += definitionVariables
        let paths =
            try [main, main + ".config", main + ".conf"].filter(isFile).prefix(1) + additionalFiles()
            + [variables["RABBITMQ_ADVANCED_CONFIG_FILE"] ?? "/etc/rabbitmq/advanced.config"].filter(isFile)
        for path in paths { entries += try read(path) }
        for name in ["RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS", "RABBITMQ_SERVER_START_ARGS"] {
            entries += RabbitConfigurationSyntax.entries(inErlangFlags: variables[name] ?? "", variable: name)
        }
        for entry in entries { try translate(entry) }
    }

    func warnings(for node: NodeConfiguration) -> [String] {
        var warnings: [String] = []
        if !ignoredKeys.isEmpty {
            warnings.append("ignoring RabbitMQ settings: \(ignoredKeys.sorted().joined(separator: ", ").printable)")
        }
        let volume = RabbitConfiguration.dataDirectory
        if !files.isMissing(volume), !node.logDirectories.contains(where: { $0.hasPrefix(volume) }) {
            warnings.append(
                """
                the volume at \(volume) is not used; to keep messages when the container is replaced, put \
                \(node.logDirectories.joined(separator: ", ")) on a volume
                """)
        }
        return warnings
    }

    // MARK: Sources

    /// An inaccessible path counts as a file, so that reading it reports the cause.
    private func isFile(_ path: String) -> Bool {
        !files.isMissing(path) && (try? files.attributes(path))?.isDirectory != true
    }

    /// The variables of Bitnami's image. Many Compose files put the path where that image expects yes or no.
    private var definitionVariables: [Entry] {
        let file = variables["RABBITMQ_DEFINITIONS_FILE"]
        guard let load = variables["RABBITMQ_LOAD_DEFINITIONS"] ?? file else { return [] }
        let path =
            switch load.lowercased() {
            case "yes", "true", "1": file ?? "/app/load_definition.json"
            case "no", "false", "0": "none"
            default: load
            }
        let source = path == file ? "RABBITMQ_DEFINITIONS_FILE" : "RABBITMQ_LOAD_DEFINITIONS"
        return [Entry(key: "load_definitions", value: path, source: source)]
    }

    /// Expands a file, a directory, or a pattern with one `*` in its file name.
    private func additionalFiles() throws -> [String] {
        let location = variables["RABBITMQ_CONFIG_FILES"] ?? "/etc/rabbitmq/conf.d/*.conf"
        if !location.contains("*"), isFile(location) { return [location] }
        let pattern = location.contains("*") ? location : location + "/*"
        let name = pattern.split(separator: "/").last ?? ""
        let directory = name == pattern ? "./" : String(pattern.dropLast(name.count))
        guard !files.isMissing(directory) else { return [] }
        let prefix = name.prefix { $0 != "*" }
        let names = try files.entries(directory).map(\.name).filter {
            $0.hasPrefix(prefix) && $0.hasSuffix(name.dropFirst(prefix.count + 1)) && !$0.hasPrefix(".")
        }
        guard names.count <= RabbitConfiguration.maxFileCount else {
            throw Failure("\(location) matches more than \(RabbitConfiguration.maxFileCount) configuration files")
        }
        return names.map { directory + $0 }.filter(isFile)
    }

    private func read(_ path: String) throws -> [Entry] {
        let text = try TextFile.read(path, limit: RabbitConfiguration.maxFileBytes)
        return ["[", "%"].contains(text.first { !$0.isWhitespace })
            ? try RabbitConfigurationSyntax.entries(inErlangTerms: text, file: path)
            : try RabbitConfigurationSyntax.entries(inConf: text, file: path)
    }

    // MARK: Translation

    private mutating func translate(_ entry: Entry) throws {
        func set(_ key: String, _ convert: (String) -> String = { $0 }) throws {
            let value = convert(try expandedValue(of: entry))
            values.append(ConfiguredValue(key: key, value: value, origin: .defaultValue, source: entry.source))
        }
        switch entry.key {
        case "load_definitions", "management.load_definitions", "definitions.local.path":
            try set(BrokerKeys.amqpDefinitions.name) { $0 == "none" ? "" : $0 }
        case "definitions.import_backend":
            guard try !expandedValue(of: entry).contains("local") else { return }
            throw Failure(
                "\(entry.source): definitions can be loaded only from local files; mount them and set load_definitions")
        case "loopback_users": try set(BrokerKeys.amqpGuestRemote.name) { "\($0 == "none")" }
        case "loopback_users.guest": try set(BrokerKeys.amqpGuestRemote.name) { "\($0 == "false")" }
        case "consumer_timeout": try set(BrokerKeys.amqpConsumerTimeoutMs.name) { Int($0) == nil ? "0" : $0 }
        case "management.tcp.port", "management.listener.port":
            managementAddress.port = try expandedValue(of: entry)
            try set(BrokerKeys.managementListener.name) { [managementUrl] _ in managementUrl }
        case "management.tcp.ip", "management.listener.ip":
            managementAddress.host = try expandedValue(of: entry)
            try set(BrokerKeys.managementListener.name) { [managementUrl] _ in managementUrl }
        case "listeners.tcp": try set(BrokerKeys.amqpListeners.name) { _ in "" }
        case _ where entry.key.hasPrefix("listeners.tcp."):
            let address = try expandedValue(of: entry)
            listeners[entry.key] = "AMQP://" + (address.contains(":") ? address : ":" + address)
            let all = Set(listeners.values).sorted().joined(separator: ",")
            try set(BrokerKeys.amqpListeners.name) { _ in all }
        default:
            if let key = RabbitConfiguration.equivalents[entry.key] { return try set(key) }
            ignoredKeys.insert(entry.key)
        }
    }

    private var managementUrl: String { "http://\(managementAddress.host):\(managementAddress.port)" }

    /// Replaces each `$(NAME)` with the value of that environment variable.
    private func expandedValue(of entry: Entry) throws -> String {
        var expanded = ""
        var rest = entry.value[...]
        while let start = rest.firstRange(of: "$("), let end = rest[start.upperBound...].firstIndex(of: ")") {
            let name = String(rest[start.upperBound..<end])
            guard let value = variables[name] else {
                throw Failure(
                    "\(entry.source): \(entry.key) refers to the variable \(name.printable), which is not set")
            }
            expanded += rest[..<start.lowerBound] + value
            rest = rest[end...].dropFirst()
            guard expanded.utf8.count <= Int16.max else { throw Failure("\(entry.source): the value is too long") }
        }
        return expanded + rest
    }
}

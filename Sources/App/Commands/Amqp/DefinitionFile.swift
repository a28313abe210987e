// Parses a RabbitMQ definitions file for an import into its object lists (users, queues and so on) and
// selects the target virtual host. The broker validates the objects.

import Basics
import Bytes
import ClientCore
import CommandKit

struct DefinitionFile {
    /// Since RabbitMQ 4.1, a single-vhost export stores the virtual host's name under this key.
    static let originKey = "original_vhost_name"
    private static let virtualHostLists = [
        "permissions", "topic_permissions", "parameters", "policies", "exchanges", "queues", "bindings",
    ]
    /// The names of the object lists, in import order.
    static let listNames = ["vhosts", "users", "global_parameters"] + virtualHostLists

    private let text: LenientJson
    private let document: Json
    private(set) var lists: [String: [Json]] = [:]
    /// The virtual host that all objects are imported into, or nil if each object names its own.
    private(set) var target: String?
    /// Notices that tell the user how the file was interpreted.
    private(set) var notes: [String] = []
    /// Non-empty top-level keys that the broker does not support.
    private(set) var unknownKeys: [(name: String, line: Int, note: String)] = []

    /// `path` may be `-` for standard input. `host` is the virtual host given with `-p`.
    init(path: String, host: String?, limit: Int = TextFile.maxSize) throws {
        text = LenientJson(try TextFile.read(path, limit: limit), name: path == "-" ? "the input" : path.printable)
        document = try text.read()
        guard case .members(let fields) = document else {
            throw text.failure(
                """
                expected an object with lists such as queues and exchanges, as written by rabbitmqctl \
                export_definitions
                """,
                at: 0)
        }
        for field in fields {
            switch (field.value, DefinitionFile.listNames.contains(field.name)) {
            // A key can appear twice if two files were merged.
            case (.array(let items), true): lists[field.name, default: []] += items
            case (.null, _): break
            case (_, true):
                throw text.failure("'\(field.name)' must be an array of objects", at: field.source.lowerBound)
            case (let value, false):
                guard !value.items.isEmpty || field.name == "limits" && !value.namedValues.isEmpty else { continue }
                let hint =
                    closest(to: field.name, known: DefinitionFile.listNames).map { "; did you mean \($0)?" } ?? ""
                unknownKeys.append(
                    (field.name, text.line(at: field.source.lowerBound), "unsupported definition type\(hint)"))
            }
        }
        guard !lists.isEmpty else {
            let hint = unknownKeys.first.map { " ('\($0.name.printable)': \($0.note))" } ?? ""
            throw text.failure(
                "not a definitions file: expected lists such as queues, exchanges, users and vhosts\(hint)", at: 0)
        }
        try chooseTarget(host)
    }

    /// Sets `target`. If the file contains `requestedHost`, the other virtual hosts are dropped, along with global
    /// parameters and users without permissions in it. Otherwise, the file's objects must belong to a single virtual
    /// host, which is renamed to `requestedHost`.
    private mutating func chooseTarget(_ requestedHost: String?) throws {
        let objects = DefinitionFile.virtualHostLists.flatMap { lists[$0] ?? [] }
        let referenced = Set(objects.compactMap { $0["vhost"]?.text })
        guard let requestedHost else {
            guard referenced.isEmpty, !objects.isEmpty else { return }
            target = document[DefinitionFile.originKey]?.text ?? "/"
            return notes.append(
                """
                importing a single-vhost export into '\((target ?? "").printable)'; use -p to choose another \
                virtual host
                """)
        }
        target = requestedHost
        let all = referenced.union((lists["vhosts"] ?? []).compactMap { $0["name"]?.text })
        guard let origin = all.contains(requestedHost) ? requestedHost : referenced.count == 1 ? referenced.first : nil
        else {
            guard !referenced.isEmpty else { return }
            let known = all.sorted().map(\.printable).joined(separator: ", ")
            throw Failure(
                "the file has no virtual host '\(requestedHost.printable)'; it contains: \(known)", code: .notFound)
        }
        for list in DefinitionFile.virtualHostLists { lists[list]?.removeAll { $0["vhost"]?.text ?? origin != origin } }
        lists["vhosts"] = (lists["vhosts"] ?? []).filter { $0["name"]?.text == origin }.map { host in
            guard case .members(let fields) = host else { return host }
            return .members(
                fields.map {
                    $0.name == "name"
                        ? Json.Member(name: $0.name, value: .string(requestedHost), source: $0.source) : $0
                })
        }
        if origin != requestedHost {
            notes.append("importing virtual host '\(origin.printable)' as '\(requestedHost.printable)'")
        }
        guard all.count > 1 else { return }
        let users = Set((lists["permissions"] ?? []).compactMap { $0["user"]?.text })
        lists["users"]?.removeAll { !users.contains($0.text(of: "name")) }
        lists["global_parameters"] = nil
        notes.append("importing only virtual host '\(origin.printable)' and the users that have permissions in it")
    }

    /// Returns the source and destination exchanges and queues of `bindings`.
    func endpoints(of bindings: [Json]) -> [String: [Json]] {
        let referenced = Set(
            bindings.flatMap { binding in
                ["source", "destination"].map { [binding.text(of: "vhost"), binding.text(of: $0)] }
            })
        let hosts = { (object: Json) in
            object.text(of: "vhost") == "/" || object["vhost"] == nil ? ["/", ""] : [object.text(of: "vhost")]
        }
        return lists.filter { ["exchanges", "queues"].contains($0.key) }.mapValues { objects in
            objects.filter { object in hosts(object).contains { referenced.contains([$0, object.text(of: "name")]) } }
        }
    }

    /// Builds the request body for a subset of the objects.
    func body(_ part: [String: [Json]]) -> [(String, Json)] {
        part.map { ($0.key, .array($0.value)) } + [("metadata", document["metadata"] ?? .null)]
    }

    /// Returns the line number of an object's first field.
    func line(of list: String, index: Int) -> Int? {
        guard let items = lists[list], items.indices.contains(index), case .members(let fields) = items[index] else {
            return nil
        }
        return fields.first.map { text.line(at: $0.source.lowerBound) }
    }
}

// Converts a virtual host, user, permission (`.rights`) or policy from management API JSON to the form stored in the
// cluster metadata: validated fields in canonical order, without those in the definition's key.

import AmqpEncoding
import Basics
import Patterns
import QueueEngine
import Security

enum StoredObject {
    static func value(_ kind: DefinitionKey.Kind, of object: FieldTable) throws -> FieldTable {
        do {
            switch kind {
            case .host: return try host(object + object.object("metadata"))
            case .user: return try ["tags": .array(object.stringList("tags").map { .text($0) })] + password(object)
            case .rights, .topicRights:
                let names: [ShortString] = kind == .rights ? ["configure", "write", "read"] : ["write", "read"]
                let table = FieldTable(try names.map { FieldTable.Field(name: $0, value: .text(try object.text($0))) })
                _ = try Permissions(table)
                return table
            case .policy, .operatorPolicy: return try policy(object)
            case .exchange, .queue, .binding:
                preconditionFailure("exchanges, queues and bindings must be declared through a channel")
            }
        } catch let problem as PatternError {
            throw ManagementError.badRequest(problem.reason)
        }
    }

    private static func host(_ object: FieldTable) throws -> FieldTable {
        var table: FieldTable = [
            "description": .text(try object.text("description", else: "")),
            "tags": .array(try object.stringList("tags").map { .text($0) }),
        ]
        let type = try object.text("default_queue_type", else: "undefined")
        guard !["undefined", "classic", ""].contains(type) else { return table }
        guard QueueSettings.Kind(rawValue: type) != nil else {
            throw ManagementError.badRequest("default_queue_type must be classic, quorum or stream")
        }
        table["default_queue_type"] = .text(type)
        return table
    }

    /// Hashes a plaintext password with salted SHA-256, or validates a given hash, whose length identifies the
    /// algorithm. An empty hash means certificate-only authentication.
    private static func password(_ object: FieldTable) throws -> FieldTable {
        let salted: SaltedPassword?
        if let password = object["password"]?.string, !password.isEmpty {
            salted = SaltedPassword(.sha256, password: Array(password.utf8))
            guard salted != nil else {
                throw ManagementError.unavailable("password hashing requires OpenSSL: install libssl3")
            }
        } else {
            guard object["password_hash"] ?? object["password"] ?? .void != .void else { return [:] }
            let hash = try object.text("password_hash", else: "")
            guard !hash.isEmpty else {
                return ["password_hash": .text("")]
            }
            salted = SaltedPassword(base64: hash)
        }
        guard let salted else {
            throw ManagementError.badRequest(
                """
                password_hash must be the Base64 encoding of a 4-byte salt followed by a SHA-256, SHA-512 or MD5 \
                digest
                """)
        }
        return [
            "password_hash": .text(Base64.encode(salted.bytes)),
            "hashing_algorithm": .text("rabbit_password_hashing_\(salted.algorithm)"),
        ]
    }

    private static func policy(_ object: FieldTable) throws -> FieldTable {
        let table: FieldTable = [
            "pattern": .text(try object.text("pattern")), "apply-to": .text(try object.text("apply-to", else: "all")),
            "definition": .table(try object.object("definition").sorted),
            "priority": .long(try object.number("priority", else: 0, in: Int(Int32.min)...Int(Int32.max))),
        ]
        _ = try Policy(table)
        if let text = Policy.validationError(with: table) { throw ManagementError.badRequest(text) }
        return table
    }
}

// Checks schema changes for compatibility with released wire and disk formats. `Protocol/evolution.lock` has one line
// per released message and field.
//
// New messages, versions, descriptions, tagged fields with unused tags, and fields in new versions are allowed.
// Changing a locked version's encoding or meaning, or reusing a tag, is rejected. After a release, regenerate the lock
// by running `swift run ProtocolGenerator --lock` on the schema files.

/// Generates the schema lock file and checks schemas against it.
public enum EvolutionLock {
    /// Returns the lock file contents for `messages`.
    public static func text(of messages: [Message]) -> String {
        messages.sorted { $0.name < $1.name }.map(text).joined()
    }

    private static func text(_ message: Message) -> String {
        let key = message.key.map(String.init) ?? "-"
        let flexible = message.flexibleFrom.map(String.init) ?? "-"
        var lines = "\(message.kind.rawValue) \(message.name) \(key) \(message.versions) \(flexible)\n"
        for structure in [message.root] + message.structs {
            for field in structure.fields {
                let versions = field.versions.intersection(message.versions) ?? field.versions
                let nullable = field.nullable?.intersection(message.versions).map { "\($0)" } ?? "-"
                let tag = field.tag.map(String.init) ?? "-"
                let name = structure.name == message.name ? field.name : "\(structure.name).\(field.name)"
                lines += "  \(name) \(field.type) \(versions) \(nullable) \(tag) \(field.defaultValue ?? "-")"
                lines += field.inflexible ? " inflexible\n" : "\n"
            }
        }
        return lines
    }

    private struct LockedField {
        var name: String
        var type: String
        var versions: VersionRange
        var nullable: VersionRange?
        var tag: String
        var rest: String
    }

    private struct LockedMessage {
        var name: String
        var identity: String
        var versions: VersionRange
        var flexible: Int?
        var fields: [LockedField]
    }

    private static func parse(_ lock: String) -> [LockedMessage]? {
        var messages: [LockedMessage] = []
        for line in lock.split(separator: "\n") {
            let tokens = line.split(separator: " ").map(String.init)
            if line.hasPrefix(" ") {
                guard tokens.count >= 6, let versions = VersionRange(tokens[2]), !messages.isEmpty else { return nil }
                messages[messages.count - 1].fields.append(
                    LockedField(
                        name: tokens[0], type: tokens[1], versions: versions, nullable: VersionRange(tokens[3]),
                        tag: tokens[4], rest: tokens[5...].joined(separator: " ")))
            } else {
                guard tokens.count == 5, let versions = VersionRange(tokens[3]) else { return nil }
                messages.append(
                    LockedMessage(
                        name: tokens[1], identity: "\(tokens[0]) \(tokens[2])", versions: versions,
                        flexible: Int(tokens[4]), fields: []))
            }
        }
        return messages
    }

    /// Returns the incompatibilities between `messages` and `lock`.
    public static func violations(of lock: String, in messages: [Message]) -> [String] {
        guard let old = parse(lock), let new = parse(text(of: messages)) else { return ["the lock cannot be read"] }
        let byName = Dictionary(uniqueKeysWithValues: new.map { ($0.name, $0) })
        var found: [String] = []
        for locked in old {
            guard let current = byName[locked.name] else {
                found.append("\(locked.name): removed")
                continue
            }
            found += compare(locked, current)
        }
        return found
    }

    private static func compare(_ old: LockedMessage, _ new: LockedMessage) -> [String] {
        var found: [String] = []
        if old.identity != new.identity { found.append("kind or key changed") }
        if !new.versions.contains(old.versions) {
            found.append("versions narrowed from \(old.versions) to \(new.versions)")
        }
        let oldFlexible = old.flexible ?? VersionRange.open
        let newFlexible = new.flexible ?? VersionRange.open
        if oldFlexible != newFlexible, min(oldFlexible, newFlexible) <= old.versions.upper {
            found.append("first flexible version changed")
        }
        found += compareFields(old, new) + compareOrder(old, new)
        return found.map { "\(old.name): \($0)" }
    }

    private static func compareFields(_ old: LockedMessage, _ new: LockedMessage) -> [String] {
        var found: [String] = []
        for field in old.fields {
            guard let current = new.fields.first(where: { $0.name == field.name }) else {
                found.append("\(field.name) removed")
                continue
            }
            if current.type != field.type {
                found.append("\(field.name) changed its type from \(field.type) to \(current.type)")
            }
            if current.versions.intersection(old.versions) != field.versions {
                found.append("\(field.name) changed its versions from \(field.versions) to \(current.versions)")
            }
            if current.nullable?.intersection(old.versions) != field.nullable {
                found.append("\(field.name) changed where it may be null")
            }
            if current.tag != field.tag {
                found.append("\(field.name) changed its tag from \(field.tag) to \(current.tag)")
            }
            if current.rest != field.rest {
                found.append("\(field.name) changed its default from \(field.rest) to \(current.rest)")
            }
        }
        for field in new.fields where !old.fields.contains(where: { $0.name == field.name }) {
            if field.tag == "-" {
                let locked = old.fields.contains { structName($0) == structName(field) }
                if locked, field.versions.intersection(old.versions) != nil {
                    found.append("\(field.name) is new in locked versions without a tag")
                }
            } else if let holder = old.fields.first(where: {
                $0.tag == field.tag && structName($0) == structName(field)
            }) {
                found.append("\(field.name) takes tag \(field.tag) of \(holder.name)")
            }
        }
        return found
    }

    private static func structName(_ field: LockedField) -> Substring {
        field.name.contains(".") ? field.name.prefix { $0 != "." } : ""
    }

    /// Untagged fields are encoded in schema order, so their order must not change.
    private static func compareOrder(_ old: LockedMessage, _ new: LockedMessage) -> [String] {
        var found: [String] = []
        for name in Set(old.fields.map(structName)).sorted() {
            let before = old.fields.filter { structName($0) == name && $0.tag == "-" }.map(\.name)
            let known = Set(before)
            let after = new.fields.filter { known.contains($0.name) && $0.tag == "-" }.map(\.name)
            if after.count == before.count, after != before {
                found.append("the order of fields changed\(name.isEmpty ? "" : " in \(name)")")
            }
        }
        return found
    }
}
